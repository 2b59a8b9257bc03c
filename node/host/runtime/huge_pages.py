"""Moves the heap of a busy node to transparent huge pages.

As old orders are evicted, new objects fill the gaps that they leave, until the objects of one log entry are scattered
over thousands of 4 kB pages. Translating their addresses then takes up to a tenth of the node's CPU time.

Python's allocator maps 1 MB at a time, which is too little for the kernel to use a huge page by itself. A snapshot's
fork also splits every huge page that is written to while the child runs. A background thread therefore asks the kernel
to merge the pages again (`MADV_COLLAPSE`, Linux 6.1). This never changes the memory's content, and a failure is
harmless. But orders wait for a core while a pass runs, so only a node under heavy load merges.
"""

from __future__ import annotations

import ctypes
import mmap
import re
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Final

import trio

from consensus.loop.ticks import next_tick

SETTINGS: Final = Path("/sys/kernel/mm/transparent_hugepage")
MADV_COLLAPSE: Final = 25
PAGE_BYTES: Final = 2 * 1024 * 1024  # on systems with larger huge pages, copying one would pause the node for too long
STEP_BYTES: Final = 8 * PAGE_BYTES  # per system call
RESIDENT_MIN: Final = 0.8  # share of a mapping that must be in use, because a huge page also allocates the unused parts
POLL_S: Final = 2.0
BUSY_CORES: Final = 0.2  # a node that uses less CPU gains too little
ORDERS_PER_S_MIN: Final = 10_000  # with fewer, the passes would cause most of the slowest orders
HEAP_BYTES_MIN: Final = 64 * 1024 * 1024  # about the size of a node without orders
PASS_CPU_S: Final = 0.1  # a pass stops after this much CPU time, and the next one continues
PAUSE_FACTOR: Final = 20  # the pause after a pass is at least this multiple of its CPU time

_PRIVATE_MAPPING: Final = re.compile(r"\n(\w+)-(\w+) rw-p 0+ 00:00 0 +(?:\[heap\])?\n((?:[A-Z].*\n)+?)(?=VmFlags)")
_FIELD: Final = re.compile(r"(\w+): +(\d+) kB")


def is_supported() -> bool:
    """Return True if the kernel can merge pages into huge pages, and the administrator has not disabled them."""
    if sys.platform != "linux":
        return False
    try:
        enabled, size = ((SETTINGS / name).read_text() for name in ("enabled", "hpage_pmd_size"))
    except OSError:
        return False
    return "[never]" not in enabled and int(size) == PAGE_BYTES and _collapse(0, 0)


def mergeable(smaps: str) -> Iterator[range]:
    """Yield the address ranges that are worth merging into huge pages, given the text of `/proc/self/smaps`.

    Mappings that a forked child still shares are skipped, because merging would copy them.
    """
    for low, high, fields in _PRIVATE_MAPPING.findall(smaps):
        aligned = range(-(-int(low, 16) // PAGE_BYTES) * PAGE_BYTES, int(high, 16) // PAGE_BYTES * PAGE_BYTES)
        if not aligned:
            continue
        size = {name: int(kilobytes) * 1024 for name, kilobytes in _FIELD.findall(fields)}
        is_private = not size["Shared_Clean"] and not size["Shared_Dirty"]
        if is_private and size["Rss"] >= RESIDENT_MIN * size["Size"] and size["AnonHugePages"] < len(aligned):
            yield aligned


def resident_bytes() -> int:
    """Return the size of this process's memory that is in RAM."""
    return int(Path("/proc/self/statm").read_text(encoding="ascii").split()[1]) * mmap.PAGESIZE


def merge() -> float:
    """Merge this process's heap into huge pages, for at most about `PASS_CPU_S`. Return the CPU time used. Blocks."""
    began = time.thread_time()
    for addresses in mergeable("\n" + Path("/proc/self/smaps").read_text(encoding="latin-1")):
        for start in addresses[::STEP_BYTES]:
            if time.thread_time() - began < PASS_CPU_S:
                _collapse(start, min(STEP_BYTES, addresses.stop - start))
    return time.thread_time() - began


async def run(count_orders: Callable[[], int] | None = None) -> None:
    """Keep the heap in huge pages whenever this process is busy and large. Returns at once if the system has none.

    `count_orders` returns the number of orders so far. If it is given, the pages are merged only while at least
    `ORDERS_PER_S_MIN` orders arrive per second.
    """
    if not is_supported():
        return
    while True:
        used = time.process_time()
        orders = count_orders() if count_orders else 0
        await trio.sleep_until(next_tick(POLL_S))
        if count_orders and count_orders() - orders < ORDERS_PER_S_MIN * POLL_S:
            continue
        if time.process_time() - used >= BUSY_CORES * POLL_S and resident_bytes() >= HEAP_BYTES_MIN:
            await trio.sleep(max(0.0, PAUSE_FACTOR * await trio.to_thread.run_sync(merge) - POLL_S))


def _collapse(start: int, size: int) -> bool:
    return not ctypes.CDLL(None).madvise(ctypes.c_void_p(start), ctypes.c_size_t(size), MADV_COLLAPSE)
