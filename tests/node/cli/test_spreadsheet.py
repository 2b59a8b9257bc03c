"""Reading user tables as spreadsheets save them."""

from __future__ import annotations

from decimal import Decimal
from pathlib import Path

import pytest

from node.cli.admin.import_rows import read_users
from node.cli.spreadsheet import TableError, as_text, read

TITLES = {"username": ("username", "用户名"), "money": ("money", "资金")}
CHINESE = '客户名单\n\n序号,用户名,初始资金(元),角色\n1,张三,"1,000,000.50",交易员\n,,,\n2,王五,,分析员、只读\n'


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "gbk", "gb18030", "utf-16", "utf-16-le", "utf-16-be"])
@pytest.mark.parametrize(("separator", "ending"), [(",", "\n"), (";", "\r\n"), ("\t", "\r\n"), ("，", "\r")])
def test_encodings_and_separators_give_the_same_rows(
    tmp_path: Path, encoding: str, separator: str, ending: str
) -> None:
    text = CHINESE.replace('"1,000,000.50"', "1000000.5") if separator != "," else CHINESE
    (tmp_path / "t.csv").write_bytes(text.replace(",", separator).replace("\n", ending).encode(encoding))
    found, table = read_users(tmp_path / "t.csv")
    assert [(one.line, one.username, one.roles) for one in found] == [
        (4, "张三", ("Trader",)),
        (6, "王五", ("Analyst", "ReadOnly")),
    ]
    assert [(account.name, str(account.money).rstrip("0")) for account in found[0].accounts] == [("main", "1000000.5")]
    assert found[1].accounts == () and table.unused == ("序号",)


def test_headers_are_case_insensitive_and_cells_may_span_lines(tmp_path: Path) -> None:
    path = tmp_path / "t.csv"
    path.write_text('Title; with; signs\nUSER_NAME *,Money\n"ada\n",5\n"=""007""",6\n\'=x,7\n', "utf-8")
    table = read(path, {"username": ("user name",), "money": ("money",)}, "username")
    assert [(row.line, row.cells["username"]) for row in table.rows] == [(3, "ada"), (5, "007"), (6, "=x")]


@pytest.mark.parametrize(
    ("data", "says"),
    [
        (b"PK\x03\x04...", "is a workbook; save the sheet as CSV"),
        (b"name,money\nada,5\n", "no header with these columns: username (username, 用户名)"),
        (b"username,money\n,\n", "line 1: there are no rows below the header"),
        ("username,用户名\na,b\n".encode(), "'username' and '用户名' are both username"),
        (b"username\n\x81\xff\n", "encoding is unclear"),
        ("username\n张伟\n李娜".encode()[:-1], "cannot be read as UTF-8"),
        (b"", "the first 50 rows have no header"),
        (b"username\n" + b"a\n" * 10_001, "more than 10000 rows"),
        (b"\x00\x01\x02" * 99, "line 1: contains a zero byte"),
        (b'username,money\nada,"5\nbo,6\n', 'line 2: a quote (") is opened and never closed'),
        (b"username\n" + b"a," * 300, "line 2: more than 256 columns"),
        (b"username\n" + b"a" * 200_000, "line 2: a cell is longer than"),
        (b"username,money\nada,1,000,000\n", "4 cells, but the header has 2"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_invalid_file_is_rejected_with_a_remedy(tmp_path: Path, data: bytes, says: str) -> None:
    (tmp_path / "t").write_bytes(data)
    with pytest.raises(TableError) as refused:
        read(tmp_path / "t", TITLES, "username")
    assert says in str(refused.value) and str(tmp_path / "t") in str(refused.value)
    with pytest.raises(TableError, match="No such file"):
        read(tmp_path / "none", TITLES, "username")


def test_every_invalid_value_is_reported(tmp_path: Path) -> None:
    path = tmp_path / "t.csv"
    path.write_text(
        "username,role,money,phone,email,account\n"
        "ada,Tradr,1,,,\n"
        'eve,,"1000,50",,,\n'
        "bob,,-5,1.38E+10,,\n"
        ",,1,,,\n"
        "tom,,1.23456,,Tom@Example.com,main\n"
        "tim,,1E+06,,tom@example.com,\n"
        "tom,,2,,,main\n"
        "合计,,9,,,\n",
        "utf-8",
    )
    with pytest.raises(TableError) as refused:
        read_users(path)
    reported = str(refused.value).splitlines()
    assert "9 values are invalid; nothing was imported" in reported[0]
    for start, part in (
        ("line 2, roles 'Tradr': ", "Admin, RiskManager, Settlement, Trader"),
        ("line 3, money '1000,50': ", "1000.5 or 100050"),
        ("line 4, money '-5': ", "more than 0"),
        ("line 4, phone '1.38E+10': ", "format the column as text"),
        ("line 5, username '': ", "every row needs"),
        ("line 6, money '1.23456': ", "at most four decimals"),
        ("line 7, money '1E+06': ", "format the column as a number"),
        ("line 8, account 'main': ", "account on line 6"),
        ("line 9, username '合计': ", "a totals row"),
    ):
        assert [line for line in reported if line.startswith(start) and part in line], (start, reported)


def imported(tmp_path, text):
    (tmp_path / "t.csv").write_text(text, "utf-8")
    return read_users(tmp_path / "t.csv")


@pytest.mark.parametrize(
    ("text", "amounts"),
    [
        ('username,money\nada,"1,000"\nbo,12.345\ncy,¥1_000', [1000, "12.345", 1000]),
        ("username;money\nada;500.000\nbo;1.000.000", [500_000, 1_000_000]),
        ("username;money\nada;500.000\nbo;12.5", [500, "12.5"]),
        ("username;money\nada;1.234,50\nbo;1 000,5\ncy;1'000", ["1234.5", "1000.5", 1000]),
        ("username\tmoney\nada\t500,000\nbo\t1.5万元", [500_000, 15_000]),
        ("用户名,初始资金（万元）\nada,100\nbo,0.5", [1_000_000, 5_000]),
        ("username,Money (in thousands)\nada,100", [100_000]),
        ("username,money,class\nada,100,101", [100]),
        ("```\n| username | money |\n|---|--:|\n| ada | 5 |\n```", [5]),
        ("sep=;\nusername;money\nada;5\nusername;money\nbo;6", [5, 6]),
    ],
)
def test_amounts_are_read_in_the_context_of_their_column(tmp_path, text, amounts):
    found, _ = imported(tmp_path, text)
    assert [one.accounts[0].money for one in found] == list(map(Decimal, amounts))


@pytest.mark.parametrize(
    ("text", "says"),
    [
        ("username,money\nada,1,000,000", "line 2, money '1,000': this looks like a number that was split"),
        ("username,money,note\nada,1,500", "line 2, money '1,500': this looks like a number that was split"),
        ("username,money,account\nada,1,250,", "line 2, money '1,250': this looks like a number that was split"),
        ("username,money,\nada,12,50", "line 2, row 'ada,12,50': the row has 3 cells, but the header has 2"),
        ("username;money\nbo;500.000", "line 2, money '500.000': the number is ambiguous; write 500 or 500000"),
        ("username;money\nbo;1,234", "line 2, money '1,234': the number is ambiguous; write 1.2340 or 1234"),
        ("username\tmoney\nbo\t1.500", "line 2, money '1.500': the number is ambiguous"),
        ("username\tmoney\nbo\t1,000\ncy\t100,00", "line 2, money '1,000': the number is ambiguous"),
        ("username\tmoney\nbo\t100,0000", "line 2, money '100,0000': the number is ambiguous; write 100 or 1000000"),
        ("username\tmoney\nbo\t1,00,000", "line 2, money '1,00,000': expected a number"),
        ("username,money (万美元)\nbo,5", "line 2, money '5': the unit in the column title is unclear"),
    ],
)
def test_ambiguous_amount_is_rejected(tmp_path, text, says):
    with pytest.raises(TableError) as refused:
        imported(tmp_path, text)
    assert says in str(refused.value)


def test_student_id_is_the_fallback_user_name(tmp_path):
    (one,), table = imported(tmp_path, "学号,Email address,Starting balance,班级\n20260001,a@example.com,5,A")
    assert (one.username, one.email, one.accounts[0].money) == ("20260001", "a@example.com", 5)
    assert table.unused == ("班级",)
    (one,), table = imported(tmp_path, "学号,,用户名\n20260001,x,ada")
    assert (one.username, table.unused) == ("ada", ("学号", "#2"))


def test_cells_that_look_like_numbers_or_formulas_are_escaped() -> None:
    assert [as_text(text) for text in ("ada", "007", "=1", "2026-12-20", "2e5", "A7-b")] == [
        "ada",
        "'007",
        "'=1",
        "'2026-12-20",
        "'2e5",
        "A7-b",
    ]


def test_a_formula_after_a_semicolon_or_a_space_is_escaped() -> None:
    assert [as_text(text) for text in ("a;=1+1", " =1", "＝1", "a;b")] == ["a;'=1+1", "' =1", "'＝1", "a;b"]
