"""The table of versions, and `qaexchange ctp learn`. The headers here are written from our own table."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from api.ctp.errors import SetupError
from api.ctp.interface import table
from api.ctp.interface.abi import SIDES, abi_of
from api.ctp.interface.layout import Layout
from node.cli import main

TYPES = {"c": "char", "h": "short", "i": "int", "d": "double"}


def write_headers(folder: Path, facts: table.Facts) -> None:
    records = {name: fields for name, fields in facts.items() if not name.endswith(("Api", "Spi"))}
    codes = {code for fields in records.values() for _, code in fields}
    types = [f"typedef {TYPES[c]} T{c};" if c in TYPES else f"typedef char T{c}[{c[:-1]}];" for c in codes]
    (folder / "ThostFtdcUserApiDataType.h").write_text("\n".join(types))
    structs = [
        f"struct CThostFtdc{name}Field\n{{\n" + "".join(f"  ///a; }}\n  T{c} {field};\n" for field, c in fields) + "};"
        for name, fields in records.items()
    ]
    (folder / "ThostFtdcUserApiStruct.h").write_text("\n".join(structs))
    for side in SIDES:
        classes = [
            f"class {export}CThostFtdc{side}{kind} {{ /* virtual void Gone(); */\n"
            + "".join(
                f"virtual int {name}({record and f'CThostFtdc{record}Field *p'});\n"
                for name, record in facts[side + kind]
            )
            + "};"
            for export, kind in (("", "Spi"), ("EXPORT ", "Api"))
        ]
        (folder / f"ThostFtdc{side}Api.h").write_text("\n".join(classes))


@pytest.mark.parametrize(
    ("version", "methods", "callbacks", "insert", "report", "size"),
    [
        ("6.3.15", 94, 125, 23, 73, 656),
        ("6.5.1", 96, 127, 23, 73, 856),
        ("6.6.9", 107, 138, 23, 74, 856),
        ("6.7.7", 125, 155, 24, 74, 872),
        ("6.7.10", 132, 163, 26, 74, 872),
        ("6.7.11", 133, 164, 26, 75, 872),
        ("6.7.13", 140, 178, 26, 76, 872),
    ],
)
def test_slots_and_sizes(version: str, methods: int, callbacks: int, insert: int, report: int, size: int) -> None:
    abi = abi_of(version, "Trader")
    slot, layout = abi.callbacks["OnRtnOrder"]
    assert (len(abi.requests), len(abi.callbacks), slot, layout.size) == (methods, callbacks, report, size)
    assert abi.requests[insert][0] == "ReqOrderInsert"


def test_the_table_is_in_its_normal_form() -> None:
    assert table.render(table.built_in()) == table.BUILT_IN.read_text()


def test_layouts_are_those_of_the_c_compiler(tmp_path: Path, compiler: None) -> None:
    facts = table.built_in()["6.7.13"]
    write_headers(tmp_path, facts)
    lines = ['#include "ThostFtdcUserApiDataType.h"', '#include "ThostFtdcUserApiStruct.h"']
    for name, fields in facts.items():
        if not name.endswith(("Api", "Spi")):
            lines.append(f'_Static_assert(sizeof(struct CThostFtdc{name}Field) == {Layout(fields).size}, "{name}");')
    subprocess.run(["cc", "-fsyntax-only", "-xc", "-"], input="\n".join(lines), text=True, cwd=tmp_path, check=True)


def test_an_unknown_version_is_refused_until_it_is_learned(tmp_path: Path, capsys: pytest.CaptureFixture) -> None:
    with pytest.raises(SetupError, match=r"'6.7.12' is unknown; known are 6.3.15, .*, 6.7.13\. .*ctp learn"):
        table.facts_of("6.7.12")
    facts = {name: list(entries) for name, entries in table.built_in()["6.7.11"].items()}
    facts["TraderApi"].insert(20, ("ReqSomethingNew", ""))
    facts["Order"].insert(3, ("Novelty", "h"))

    def learn(*options: str) -> str:
        status = main(["ctp", "learn", str(tmp_path), *options])
        return f"{status} {''.join(capsys.readouterr())}"

    assert "ThostFtdcTraderApi.h cannot be read: No such file" in learn()
    assert "ThostFtdcTraderApi.h cannot be read" in learn("--version", "6.7.12")
    write_headers(tmp_path, facts | {"Order": [("Price", "d")], "MdApi": facts["MdApi"][2:]})
    assert "1 qaexchange: the library cannot serve this version" in learn("--version", "6.7.12")
    write_headers(tmp_path, facts)
    assert "no trader library that shows its version; give the version with --version" in learn()
    assert "use three numbers" in learn("--version", "../x")
    assert "already built in" in learn("--version", "6.7.11")
    assert list(table.versions()) == list(table.built_in())

    (tmp_path / "libthosttraderapi_se.so").write_bytes(b"\0GLIBC_2.2.5\0v6.7.12_20251001 10:00\0")
    assert learn().startswith("0 Added CTP 6.7.12")
    assert table.facts_of("6.7.12") == facts
    assert list(table.versions())[-3:] == ["6.7.11", "6.7.12", "6.7.13"]

    (table.learned_dir() / "6.7.12.txt").write_text("")
    with pytest.raises(SetupError, match=r"6.7.12.txt cannot be read"):
        table.versions()
