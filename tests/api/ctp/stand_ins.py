"""Files that look like the vendor's libraries, which we may not redistribute."""

from __future__ import annotations

import struct
import subprocess
import tempfile
from functools import cache
from pathlib import Path

from api.ctp.library.build import MARK

FACTORIES = {
    "Trader": "_ZN19CThostFtdcTraderApi19CreateFtdcTraderApiEPKc",
    "Md": "_ZN15CThostFtdcMdApi15CreateFtdcMdApiEPKcbb",
}
_ROOM = "?" * 40


def elf(side: str, version: str = "v6.7.11_20250617") -> bytes:
    source = f'const char *{FACTORIES[side]}(void) {{ return "{_ROOM}"; }}'
    return _compiled(source).replace(_ROOM.encode(), f"\0{version}".encode().ljust(len(_ROOM), b"\0"))


def wrapper(also: str = "") -> bytes:
    """Return a Python module that calls a factory."""
    return _compiled(f"void {FACTORIES['Trader']}(void); void PyInit_x(void) {{ {FACTORIES['Trader']}(); }} {also}")


def pe(side: str, version: str = "v6.7.11_20250617", *, bits: int = 64, exported: bool = True) -> bytes:
    """Return the headers of a DLL, and one section that begins with its export directory."""
    name = f"\0?CreateFtdc{side}Api@CThostFtdc{side}Api@@SAPEAV1@PEBD@Z\0".encode()
    section = (name if exported else bytes(len(name)) + name) + f"\0{version}\0".encode()
    machine, magic, gap = (0x8664, 0x20B, 110) if bits == 64 else (0x14C, 0x10B, 94)
    optional = struct.pack(f"<H{gap}xII", magic, 0x1000, len(name))
    head = struct.pack("<2s58xI4sHH12xH2x", b"MZ", 64, b"PE", machine, 1, len(optional)) + optional
    return (head + struct.pack("<12xIII16x", 0x1000, len(section), 512)).ljust(512, b"\0") + section


def blank_dll() -> bytes:
    """Return a stand-in for our own DLL, whose compiler is an extra. The Wine test uses the real one."""
    return pe("Trader", "") + MARK.ljust(88, b"\0")


@cache
def _compiled(source: str) -> bytes:
    with tempfile.TemporaryDirectory() as folder:
        path = Path(folder, "library.so")
        subprocess.run(["cc", "-shared", "-fPIC", "-s", "-o", path, "-xc", "-"], input=source.encode(), check=True)
        return path.read_bytes()
