"""Reads the facts of a CTP version from the vendor's four header files, for `qaexchange ctp learn`."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Final

from api.ctp.errors import SetupError
from api.ctp.interface import table
from api.ctp.interface.abi import SIDES, Abi
from api.ctp.interface.table import Entry, Facts
from storage.system import rename

HEADER_BYTES_MAX: Final = 1 << 24
_CODES: Final = {"char": "c", "short": "h", "int": "i", "double": "d"}


def learn(directory: Path, version: str) -> Path:
    """Add a version to this user's table, and return the new file. Raises SetupError."""
    if not re.fullmatch(r"\d{1,3}\.\d{1,3}\.\d{1,3}", version, re.ASCII):
        raise SetupError(f"version {version!r}: use three numbers, such as 6.7.11")
    if version in table.built_in():
        raise SetupError(f"CTP {version} is already built in")
    facts = read(directory, {name for known in table.built_in().values() for name in known})
    for side in SIDES:
        Abi(facts, side)
    path = table.learned_dir() / f"{version}.txt"
    try:
        path.parent.mkdir(parents=True, exist_ok=True)
        path.with_suffix(".new").write_text(table.render({version: facts}))
        rename(path.with_suffix(".new"), path)
        return path
    except OSError as error:
        raise SetupError(f"{path} cannot be written: {error.strerror}") from None


def read(directory: Path, wanted: set[str]) -> Facts:
    """Return all methods, and the records named in `wanted`. Raises SetupError."""
    facts: Facts = {}
    for side in SIDES:
        parts = re.split(rf"class\s+(?:\w+\s+)?CThostFtdc{side}Api\b", _source(directory, f"{side}Api"))
        if len(parts) != 2:
            raise SetupError(f"{directory}: ThostFtdc{side}Api.h must define the class CThostFtdc{side}Api once")
        facts[f"{side}Api"], facts[f"{side}Spi"] = _methods(parts[1], wanted), _methods(parts[0], wanted)
    typedefs = re.findall(r"typedef\s+(\w+)\s+(\w+)\s*(?:\[(\d+)\])?\s*;", _source(directory, "UserApiDataType"))
    codes = {name: f"{size}s" if size and base == "char" else _CODES.get(base + size) for base, name, size in typedefs}
    records = re.findall(r"struct\s+CThostFtdc(\w+)Field\s*\{([^}]*)\}", _source(directory, "UserApiStruct"))
    for record, body in sorted(records):
        if record in wanted:
            facts[record] = [_field(record, line, codes) for line in body.split(";") if line.strip()]
    return facts


def _field(record: str, declaration: str, codes: dict[str, str | None]) -> Entry:
    kind, *names = declaration.split()
    if len(names) != 1 or not names[0].isidentifier() or not (code := codes.get(kind)):
        raise SetupError(f"the record {record} has a field of an unknown kind: {' '.join([kind, *names])!r}")
    return names[0], code


def _methods(body: str, wanted: set[str]) -> list[Entry]:
    found = []
    for name, arguments in re.findall(r"virtual\s[^(]*?(\w+)\s*\(([^)]*)\)", body):
        record = re.search(r"CThostFtdc(\w+)Field", arguments)
        found.append((name, record[1] if record and record[1] in wanted else ""))
    return found


def _source(directory: Path, name: str) -> str:
    """Return a header's text without comments."""
    path = directory / f"ThostFtdc{name}.h"
    try:
        with path.open("rb") as file:
            data = file.read(HEADER_BYTES_MAX + 1)
    except OSError as error:
        raise SetupError(f"{path} cannot be read: {error.strerror}; name the folder with CTP's four headers") from None
    if len(data) > HEADER_BYTES_MAX:
        raise SetupError(f"{path} is larger than {HEADER_BYTES_MAX} bytes")
    return re.sub(r"//[^\n]*|/\*.*?\*/", "", data.decode("latin-1"), flags=re.DOTALL)
