"""`qaexchange doctor` finds libraries that are slow or cannot run on this machine."""

from __future__ import annotations

import pytest

from node.ops.doctor import machine


def test_checksums_in_pure_python_are_reported(monkeypatch):
    monkeypatch.setattr("google_crc32c.implementation", "c")
    assert list(machine.checksums()) == []
    monkeypatch.setattr("google_crc32c.implementation", "python")
    (finding,) = machine.checksums()
    assert finding.wrong and "pure Python" in finding.text


@pytest.mark.parametrize(
    ("line", "reported"),
    [("flags\t\t: fpu sse4_2 avx", True), ("flags\t\t: fpu avx avx2 bmi2", False), ("Features\t: fp asimd", False)],
)
def test_an_x86_processor_without_avx2_is_reported(tmp_path, line, reported):
    (tmp_path / "cpuinfo").write_text(f"processor\t: 0\n{line}\n")
    assert ["no AVX2" in one.text for one in machine.processor(tmp_path / "cpuinfo")] == [True] * reported


@pytest.mark.parametrize(
    ("options", "warned"),
    [
        ("'--prefix=/opt/pyenv/versions/3.11.7'", True),
        ("'--prefix=/opt/pyenv/versions/3.11.7' '--enable-optimizations'", False),
        ("'--prefix=/usr'", False),
    ],
)
def test_an_unoptimized_python_gets_a_warning(monkeypatch, options, warned):
    monkeypatch.setattr(machine.sysconfig, "get_config_var", lambda _: options)
    assert [one.wrong for one in machine.interpreter()] == [False] * warned
