"""The mypyc build gives the same state hashes as the interpreter. Only an intact, current build is loaded."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest

from node.host.native import build as native_build
from node.host.native import build_backend, hatch_build
from node.host.native import loader as native_loader

ROOT = native_loader.SOURCES.parents[1]
SCRIPT = """
from node.host.native import loader
loader.use()
import gc
from hashlib import blake2b
from node.host.runtime.gc import free_garbage
from node.exchange import machine
from node.exchange.execution import matching, trading
from node.exchange.funds import ledger
from node.ops import self_test
from tests.node.exchange.stream import Stream
streams = [Stream(seed) for seed in (3, 4, 5)]
streams[0].upgrade()
outputs = self_test.Outputs()
for stream in streams:
    stream.run(4_000)
    while not stream.machine.matcher.live_count:  # the check for leaks needs resting orders
        stream.run(100)
for entry in streams[0].log:
    outputs.apply(*entry)
machines = [stream.machine for stream in streams]
snapshots = [b"".join(one.snapshot()) for one in machines]
assert [b"".join(machine.Machine.restore([each]).snapshot()) for each in snapshots] == snapshots
digests = [one.digest().hex() for one in machines] + [blake2b(each).hexdigest() for each in snapshots]
digests += outputs.digest(), self_test.digest()
accounts = {id(account) for one in machines for account in one.accounts.values()}
assert all(one.matcher.live_count for one in machines)
for one in machines:
    one.discard()
del one, stream, streams, machines
free_garbage()
assert not [one for one in gc.get_objects() if id(one) in accounts and type(one) is ledger.Account], "the state leaked"
print([module.__file__.rpartition(".")[2] for module in (machine, matching, trading)], *digests)
"""


def digests(build: str) -> list[str]:
    """Return the module types and the digests of some streams, using the given build ("no" runs interpreted)."""
    done = subprocess.run(
        [sys.executable, "-c", SCRIPT],
        env=os.environ | {native_loader.SWITCH: build},
        cwd=ROOT,
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stderr
    return done.stdout.rpartition("]")[0::2]  # type: ignore[return-value]


@pytest.mark.timeout(900)
@pytest.mark.skipif(bool(native_loader.why_not()), reason="needs the compiled build; .ci/compiled runs it")
def test_compiled_code_gives_equal_digests() -> None:
    machine_code, interpreted = digests(os.environ.get(native_loader.SWITCH, "")), digests("no")
    assert machine_code[0].count("'so'") == 3, machine_code
    assert interpreted[0].count("'py'") == 3, interpreted
    assert machine_code[1] == interpreted[1]


@pytest.mark.skipif(bool(native_loader.why_not()), reason="needs the compiled build; .ci/compiled runs it")
def test_simulator_finds_a_bug_that_is_planted_in_a_compiled_module() -> None:
    words = ["chaos", "sim", "--mutation", "skipped-request-record", "--seeds", "0-3"]
    done = subprocess.run([sys.executable, "-m", "node", *words], capture_output=True, text=True, check=False)
    assert "FAILED" in done.stdout, done.stdout + done.stderr
    assert done.returncode == 1


def test_a_build_is_tied_to_its_source_text(tmp_path: Path) -> None:
    sources = tmp_path / "exchange"
    sources.mkdir()
    (sources / "machine.py").write_text("LOTS = 1\n")
    first = native_loader.build_of(sources)
    (sources / "machine.py").touch()
    assert native_loader.build_of(sources) == first
    (sources / "machine.py").write_text("LOTS = 2\n")
    edited = native_loader.build_of(sources)
    (sources / "machine.py").rename(sources / "rules.py")
    renamed = native_loader.build_of(sources)
    (sources / "funds").mkdir()
    (sources / "funds/ledger.py").write_text("LOTS = 3\n")
    assert len({first, edited, renamed, native_loader.build_of(sources)}) == 4


def library(build: Path, name: str = "node.exchange.execution.risk") -> Path:
    return build / f"{name.replace('.', '/')}{native_loader.SUFFIX}"


def used(before: str = "") -> str:
    """Report whether a new process uses the build, or why not. Without it, the exchange must still import."""
    code = (
        f"import os\n{before}\nfrom node.host.native import loader\n"
        f"loader.BUNDLED = loader.Path({str(native_loader.BUNDLED)!r})\nprint(loader.use(), loader.why_not())\n"
        "if loader.why_not(): import node.exchange.execution.risk"
    )
    return subprocess.check_output([sys.executable, "-c", code], cwd=ROOT, text=True).strip()


@pytest.mark.integration
def test_a_build_writable_by_others_is_not_used(build: Path) -> None:
    assert used() == "True"
    build.chmod(0o777)
    assert used() == "False it is not compiled yet"
    build.chmod(0o700)
    library(build).unlink()
    assert used() == f"False {build} is not a build of the exchange"


def test_a_damaged_build_is_ignored_and_rebuilt(build: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("CC", "no-such-compiler")
    os.truncate(library(build), 5_000)
    assert used() == f"False the build in {build} is damaged or was made from other sources"
    with pytest.raises(native_build.CompilingError, match="no C compiler"):
        native_build.make()


@pytest.mark.integration
def test_a_build_needs_a_compatible_librt(build: Path) -> None:
    abi, api = native_loader.librt_versions()
    refused = f"False the build in {build} was made for another version of librt"
    for versions, expected in ((f"{abi} {api - 1}", "True"), (f"{abi} {api + 1}", refused), (f"{abi + 1} 1", refused)):
        (build / native_loader.LIBRT).write_text(versions)
        assert used() == expected


@pytest.mark.integration
def test_an_intact_build_that_this_machine_cannot_load_is_not_used(build: Path) -> None:
    library(build).write_text("for another machine")
    (build / native_loader.MANIFEST).write_bytes(native_loader.manifest_of(build))
    assert used().startswith(f"False {library(build)}: ")


def test_a_named_build_of_other_sources_is_not_used(build: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv(native_loader.SWITCH, str(build))
    assert used() == "True"
    manifest = build / native_loader.MANIFEST
    manifest.write_text(manifest.read_text().replace(build.name, "0" * 32))
    assert used() == f"False the build in {build} is damaged or was made from other sources"


@pytest.mark.integration
def test_a_bundled_build_is_used_unless_it_is_outdated(build: Path) -> None:
    bundled = build.rename(native_loader.BUNDLED)
    assert (used(), native_build.make()) == ("True", bundled)
    manifest = bundled / native_loader.MANIFEST
    manifest.write_text(manifest.read_text().replace(build.name, "0" * 32))
    assert used() == "False it is not compiled yet"


@pytest.mark.integration
def test_the_install_hook_asks_for_every_package_that_the_self_test_imports() -> None:
    code = "import sys, node.host.native.build, node.ops.self_test; print(*sys.modules)"
    imported = subprocess.check_output([sys.executable, "-c", code], cwd=ROOT, text=True).split()
    assert not set(build_backend.NOT_NEEDED) & set(imported)
    assert ROOT / hatch_build.BUNDLED == native_loader.BUNDLED
    assert hatch_build.MISSING == native_loader.MISSING


def test_a_read_only_cache_is_used(build: Path) -> None:
    assert used("def deny(*_): raise PermissionError(30, 'Read-only file system')\nos.utime = deny") == "True"


def test_a_user_without_a_home_runs_interpreted(build: Path) -> None:
    homeless = "import pwd\ndel os.environ['XDG_CACHE_HOME']\nos.environ.pop('HOME', 0)\npwd.getpwuid = {}.__getitem__"
    assert used(homeless) == "False this user has no home directory; set XDG_CACHE_HOME"


def test_a_missing_compiler_is_reported(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    monkeypatch.setenv("CC", "no-such-compiler -O2")
    monkeypatch.setattr(native_loader, "BUNDLED", tmp_path / "bundled")
    with pytest.raises(native_build.CompilingError, match=r"^there is no C compiler here \(no-such-compiler\)$"):
        native_build.make()
