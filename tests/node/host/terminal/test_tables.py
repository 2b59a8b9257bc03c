"""Tables fit the terminal without cutting values."""

from __future__ import annotations

import io
import json

import pytest
from rich.console import Console

from node.host.runtime.plain_text import json_text, make_streams_tolerant, plain
from node.host.terminal.tables import Columns, Sheet

TITLES = ["trade time", "order id", "instrument id", "offset", "price", "remark"]
ROWS = [
    ["12-20 00:30:41", "O0000006572", "CFFEX.IF2701", "CLOSETODAY", "69,840.5", "the second one of a long day"],
    ["12-20 00:30:42", "O0000006573", "SHFE.cu2701", "OPEN", "1,139,842,700", "–"],
]


def shown(what: object, width: int) -> str:
    stream = io.StringIO()
    Console(file=stream, width=width, height=25, color_system=None).print(what)
    return stream.getvalue()


@pytest.mark.parametrize("width", [30, 45, 60, 72, 80, 100, 132, 1_000])
def test_values_are_not_cut_at_any_width(width: int) -> None:
    text = shown(Columns(TITLES, ROWS, right=[4]), width)
    assert max(map(len, text.splitlines())) <= width
    assert all(value in text for row in ROWS for value in row[:5])
    assert all(word in text for word in ROWS[0][5].split())


def test_optional_columns_are_dropped_before_switching_to_cards() -> None:
    table = Columns(TITLES, ROWS, spare={1: 2, 3: 1, 5: 2})
    assert "O0000006572" in shown(table, 120) and "second" in shown(table, 120)
    narrow = shown(table, 60)
    assert "CLOSETODAY" in narrow and "O0000006572" not in narrow
    assert narrow.splitlines()[0].split()[0] == "trade", "a table still"
    assert "O0000006572" in shown(table, 30), "cards have all fields"


def test_wide_characters_count_twice() -> None:
    text = shown(Columns(["name", "price"], [["沪铜2701", "69,990"], ["PTA701", "5,202"]], right=[1]), 80)
    first, second = text.splitlines()[2:]
    assert first.index("69,990") + 2 == second.index("5,202") - 1


def test_long_sheet_values_wrap_with_indentation() -> None:
    lines = shown(Sheet([("title", "Holiday"), ("content", "No trading at all tomorrow, and sleep well.")]), 40)
    assert [line.index("No") for line in lines.splitlines() if "No" in line] == [9]
    assert lines.splitlines()[-1].startswith(" " * 9)


def test_control_characters_are_escaped() -> None:
    assert plain("a\x1b[31mred\x9b2J\u202egnp.exe\rover") == "a\\x1b[31mred\\x9b2J\\u202egnp.exe\\rover"
    assert "\x1b" not in shown(Columns(["name"], [["\x1b[2J"]]), 80)


@pytest.mark.parametrize("encoding", ["ascii", "latin-1", "gbk", "utf-8"])
def test_json_and_text_print_in_any_encoding(encoding: str, monkeypatch: pytest.MonkeyPatch) -> None:
    reported = {"name": "沪铜 é 😀 \x9b2J", "dash": "–"}
    text = json_text(json.dumps(reported, ensure_ascii=False).encode(), encoding)
    assert json.loads(text.encode(encoding).decode(encoding)) == reported and "\x9b" not in text
    data = io.BytesIO()
    monkeypatch.setattr("sys.stdout", io.TextIOWrapper(data, encoding=encoding, write_through=True))
    make_streams_tolerant()
    print("n1 – 沪铜 😀")
    assert data.getvalue().decode(encoding).startswith(("n1 - ", "n1 – "))
