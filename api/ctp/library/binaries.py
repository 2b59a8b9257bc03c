"""Recognises CTP libraries by their contents, since packages rename them. Reads Linux (ELF) and Windows (PE) files."""

from __future__ import annotations

import mmap
import re
import struct
from pathlib import Path
from typing import Final, NamedTuple

from api.ctp.errors import SetupError
from api.ctp.interface import table
from api.ctp.library.build import MARK, version_in

_FACTORY: Final = re.compile(rb"CreateFtdc(Trader|Md)Api")
_MINI: Final = re.compile(rb"\0V1\.[0-9]+\.[0-9]+")
_X86_64: Final = {False: 62, True: 0x8664}  # the machine's number in an ELF and in a PE file
_DYNSYM: Final = 11


class Library(NamedTuple):
    """A file that implements a CTP class. `fault` says why we cannot replace it, or is empty."""

    path: Path
    is_windows: bool
    is_trader: bool
    is_ours: bool
    version: str
    fault: str


def examine(path: Path) -> Library | None:
    """Return None unless the file defines a CTP factory; a wrapper only calls one. Raises OSError."""
    with path.open("rb") as file:
        magic = file.read(4)
        if magic != b"\x7fELF" and magic[:2] != b"MZ":
            return None
        with mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ) as mapped:
            if mapped.find(b"CreateFtdc") < 0:
                return None
            data = mapped[:]
    is_windows = magic[:2] == b"MZ"
    try:
        bits, machine, exports = _read_pe(data) if is_windows else _read_elf(data)
    except (struct.error, LookupError, ValueError):
        return Library(path, is_windows, False, False, "", "it mentions CTP, but is damaged or packed")
    if not (sides := _FACTORY.findall(exports)):
        return None
    version = version_in(data) or ""
    if bits != 64:
        fault = "it is a 32-bit library; use the 64-bit edition of the program"
    elif machine != _X86_64[is_windows]:
        fault = "it is not for x86-64 processors"
    elif b"PyInit_" in exports:
        fault = "CTP is built into this Python module"
    else:
        fault = _fault_of_version(version, data)
    return Library(path, is_windows, b"Trader" in sides, MARK in data, version, fault)


def _fault_of_version(version: str, data: bytes) -> str:
    if version.startswith("3."):
        return f"it is CTP's stock option API {version}; only the futures API is supported"
    if not version and _MINI.search(data):
        return "it is CTP Mini; only the full futures API is supported"
    if not version:
        return "it states no CTP version. If it is another simulator's library, put the original back first"
    try:
        table.facts_of(version)
    except SetupError as error:
        return str(error)
    return ""


def _read_elf(data: bytes) -> tuple[int, int, bytes]:
    """Return the word size, the machine, and the names that the file defines."""
    if data[4] != 2:
        return 32, 0, data  # refused anyway
    machine, start, count = struct.unpack_from("<18xH20xQ12xH", data)
    sections = [struct.unpack_from("<4xI16xQQI", data, start + 64 * number) for number in range(count)]
    ((_, offset, size, link),) = [section for section in sections if section[0] == _DYNSYM]
    symbols = struct.iter_unpack("<I2xH16x", data[offset : offset + size])
    starts = [sections[link][1] + name for name, section in symbols if section]
    return 64, machine, b"\0".join(data[at : data.index(0, at)] for at in starts)


def _read_pe(data: bytes) -> tuple[int, int, bytes]:
    """Return the word size, the machine, and the export directory, which contains the exported names."""
    (header,) = struct.unpack_from("<60xI", data)
    machine, count, optional_size, magic = struct.unpack_from("<4xHH12xH2xH", data, header)
    bits = 64 if magic == 0x20B else 32
    address, size = struct.unpack_from("<II", data, header + (136 if bits == 64 else 120))
    for number in range(count):
        start, length, offset = struct.unpack_from("<12xIII", data, header + 24 + optional_size + 40 * number)
        if start <= address < start + length:
            return bits, machine, data[offset + address - start :][:size]
    return bits, machine, b""
