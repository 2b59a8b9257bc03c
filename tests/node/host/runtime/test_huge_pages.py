from __future__ import annotations

import ctypes
import mmap
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
import trio
import trio.testing

from node.host.runtime import huge_pages
from node.host.runtime.huge_pages import PAGE_BYTES, POLL_S

MB = 1024 * 1024
needs_huge_pages = pytest.mark.skipif(not huge_pages.is_supported(), reason="needs transparent huge pages (Linux 6.1)")


def mapping(start: int, end: int, *, kind: str = "rw-p 00000000 00:00 0 ", **megabytes: int) -> str:
    """Return the smaps entry of a mapping from `start` to `end` megabytes, which is fully resident by default."""
    fields = {"Size": end - start, "Rss": end - start, "Shared_Clean": 0, "Shared_Dirty": 0, "AnonHugePages": 0}
    lines = "".join(f"{name}:   {size * 1024} kB\n" for name, size in (fields | megabytes).items())
    return f"{start * MB:08x}-{end * MB:08x} {kind}\n{lines}THPeligible:    0\nVmFlags: rd wr mr mw me ac \n"


def test_only_private_memory_in_use_is_merged() -> None:
    smaps = "\n" + "".join(
        (
            mapping(1, 9, kind="rw-p 00000000 00:00 0          [heap]"),
            mapping(10, 20, AnonHugePages=8),
            mapping(21, 23),  # holds no aligned huge page
            mapping(30, 38, Rss=1),  # a thread's stack
            mapping(40, 50, Shared_Dirty=3),  # a snapshot is being written
            mapping(51, 61, AnonHugePages=8),  # already merged
            mapping(70, 80, kind="rw-p 00000000 fe:00 1234       /usr/lib/library.so"),
            mapping(80, 90, kind="rw-s 00000000 00:01 77         /dev/shm/market"),
            mapping(90, 98, kind="rw-p 00000000 00:00 0          [stack]"),
        )
    )
    assert list(huge_pages.mergeable(smaps)) == [range(2 * MB, 8 * MB), range(10 * MB, 20 * MB)]


@pytest.fixture
def memory() -> Iterator[range]:
    """The addresses of 8 MB of memory in use, between two mappings that the kernel cannot join to it."""
    with mmap.mmap(-1, 10 * MB, mmap.MAP_PRIVATE) as mapped:
        mapped.madvise(mmap.MADV_DONTDUMP, MB, 8 * MB)
        mapped[MB : 9 * MB] = content = bytes(range(256)) * (8 * MB // 256)
        start = ctypes.addressof(ctypes.c_char.from_buffer(mapped)) + MB
        yield range(start, start + 8 * MB)
        assert mapped[MB : 9 * MB] == content


@needs_huge_pages
def test_merge_asks_the_kernel_for_the_aligned_part_of_a_real_mapping(
    memory: range, monkeypatch: pytest.MonkeyPatch
) -> None:
    collapse, asked = huge_pages._collapse, list[tuple[int, int]]()

    def only_ours(start: int, size: int) -> bool:
        if start in memory:
            asked.append((start, size))
        return start in memory and collapse(start, size)

    if "[always]" in (huge_pages.SETTINGS / "enabled").read_text():
        pytest.skip("the kernel uses huge pages for every large mapping by itself")
    monkeypatch.setattr(huge_pages, "_collapse", only_ours)
    monkeypatch.setattr(huge_pages, "PASS_CPU_S", 0.0)
    huge_pages.merge()
    assert not asked
    monkeypatch.setattr(huge_pages, "PASS_CPU_S", float("inf"))
    huge_pages.merge()
    ((start, size),) = asked
    assert start % PAGE_BYTES == 0 and size in (6 * MB, 8 * MB) and start + size <= memory.stop


@pytest.mark.parametrize(
    ("enabled", "size"), [("always madvise [never]", PAGE_BYTES), ("[always] madvise never", 512 * MB), (None, 0)]
)
async def test_task_ends_if_huge_pages_are_disabled_too_large_or_missing(
    enabled: str | None, size: int, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    if enabled is not None:
        (tmp_path / "enabled").write_text(f"{enabled}\n")
        (tmp_path / "hpage_pmd_size").write_text(f"{size}\n")
    monkeypatch.setattr(huge_pages, "SETTINGS", tmp_path)
    assert not huge_pages.is_supported()
    await huge_pages.run()


@needs_huge_pages
def test_resident_memory_counts_only_the_pages_in_use() -> None:
    with mmap.mmap(-1, 200 * MB, mmap.MAP_PRIVATE) as mapped:
        mapped.write(b"x" * (40 * MB))
        in_use = huge_pages.resident_bytes()
    assert 30 * MB < in_use - huge_pages.resident_bytes() < 100 * MB


@pytest.mark.parametrize(
    ("cores", "orders_per_s", "megabytes", "pass_s", "passes"),
    [
        (0.05, 20_000, 500, 0.0, 0),
        (0.5, 20_000, 50, 0.0, 0),
        (0.9, 9_000, 500, 0.0, 0),
        (0.5, 11_000, 500, 0.0, 20),
        (0.5, 20_000, 500, 0.5, 4),
        (0.5, None, 500, 0.0, 20),
    ],
)
async def test_only_a_busy_and_large_node_merges_and_expensive_passes_are_rarer(
    cores: float,
    orders_per_s: int | None,
    megabytes: int,
    pass_s: float,
    passes: int,
    autojump_clock: trio.testing.MockClock,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    count = 0

    async def in_thread(function: object) -> float:
        nonlocal count
        count += function is huge_pages.merge
        return pass_s

    monkeypatch.setattr(huge_pages, "is_supported", lambda: True)
    monkeypatch.setattr(huge_pages, "resident_bytes", lambda: megabytes * MB)
    monkeypatch.setattr(trio.to_thread, "run_sync", in_thread)
    with monkeypatch.context() as patch, trio.move_on_after(20.25 * POLL_S):
        patch.setattr(time, "process_time", lambda: cores * autojump_clock.current_time())
        if orders_per_s is None:
            await huge_pages.run()
        else:
            await huge_pages.run(lambda: round(orders_per_s * autojump_clock.current_time()))
    assert count == passes
