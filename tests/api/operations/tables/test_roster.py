"""Rosters as people copy, type and save them, and the CSV files that go back to a spreadsheet."""

from __future__ import annotations

import csv
import random
from decimal import Decimal

import pytest

from api.operations.tables.roster import read_roster
from api.operations.tables.writer import write_csv

CLASS = [("00123", "张伟"), ("00124", "欧阳娜娜"), ("00125", "Ada Lovelace")]
HEADED = "学号,姓名\n00123,张伟\n00124,欧阳娜娜\n00125,Ada Lovelace\n"


@pytest.mark.parametrize(
    "source",
    [
        HEADED.encode("gbk"),
        HEADED.replace(",", "\t").encode("utf-16"),
        "金融1班点名册\n\n序号\t学号\t姓 名\t性别\n1\t00123\t张　伟\t男\n"
        "2\t'00124\t欧阳娜娜\t女\n3\t００１２５\tAda Lovelace\t女\n合计\t\t3",
        'Last name;First name;Student ID\n张;伟;="00123"\n欧阳;娜娜;00124\nLovelace;Ada;00125',
        "Name,Surname,ID\n伟,张,00123\n娜娜,欧阳,00124\nAda,Lovelace,00125",
        "00123\t张伟\r\n00124\t欧阳娜娜\r\n00125\tAda Lovelace\r\n\t\r\n",
        "张伟，00123\n欧阳娜娜，00124\nAda Lovelace，00125",
        "1\t00123\t张伟\t男\t学生\t金融1班\n2\t00124\t欧阳娜娜\t女\t学生\t金融1班\n"
        "3\t00125\tAda Lovelace\t女\t学生\t金融1班",
        "1. 00123 张伟\n2. 欧阳娜娜00124\n3 Ada Lovelace (00125)",
    ],
    ids=["gbk", "utf-16", "register", "two names", "surname", "pasted", "typed", "all columns", "numbered list"],
)
def test_every_form_gives_the_same_class(source: bytes | str) -> None:
    roster = read_roster(source)
    assert roster.problems == []
    assert [(row.student_number, row.name) for row in roster.rows] == CLASS
    assert [row.username for row in roster.rows] == [number for number, _ in CLASS]


@pytest.mark.parametrize("text", ["张伟\n李娜", "姓名\n张伟\n李娜", "张伟、李娜", "1\t张伟\n2\t李娜", "张伟，李娜"])
def test_without_numbers_the_name_is_the_user_name(text: str) -> None:
    assert [row.username for row in read_roster(text).rows] == ["张伟", "李娜"]


@pytest.mark.parametrize(
    ("text", "line", "message"),
    [
        ("", 0, "empty"),
        ("张伟\n李娜\n张伟", 3, "add student numbers"),
        ("学号,姓名\n001,张伟\n001,李娜", 3, "also on line 2"),
        ("001\t张伟\n001\t李娜", 2, "also on line 1"),
        ("学号,姓名\n001,张伟\n,李娜", 3, "number is missing"),
        ("学号,姓名\n001,张伟\n002", 3, "name is missing"),
        ("2.02601E+11\t张伟\n2.02602E+11\t李娜", 1, "rounded"),
        ("2026001\t张伟\t13800000001\n2026002\t李娜\t13800000002", 0, "add a first row"),
        ("学号,Pupil\n001,张伟", 1, "titled Name"),
        ("\n".join(f"{10_000 + n}\tName" + "abcdefghij"[n % 10] * (n % 40) for n in range(1_100)), 0, "more than"),
    ],
    ids=lambda value: str(value)[:20],
)
def test_a_doubtful_roster_names_the_line_and_enters_nobody(text: str, line: int, message: str) -> None:
    roster = read_roster(text)
    assert roster.rows == [] and roster.problems[0].line == line and message in roster.problems[0].message


@pytest.mark.parametrize(
    "text", ["学号,姓名,班级\n001,张伟,金融1班\n002,李娜,金融2班", "20260001\t张伟\t金融1班\n20260002\t李娜\t金融2班"]
)
def test_the_class_column_is_kept(text: str) -> None:
    assert [(row.name, row.group) for row in read_roster(text).rows] == [("张伟", "金融1班"), ("李娜", "金融2班")]


@pytest.mark.parametrize(
    "text",
    [
        "序号,学号,姓名\n1,001,张伟\n2,002,李娜\n合计,2人,",
        "序号,学号,姓名\n1,001,张伟\n2,002,李娜\n合计,,2人\n,任课教师签字：,",
        "姓名\n张伟\n李娜\n任课教师签字：",
        "张伟\n李娜\nSignature: ____",
    ],
)
def test_totals_and_signatures_below_the_list_are_skipped(text: str) -> None:
    roster = read_roster(text)
    assert [row.name for row in roster.rows] == ["张伟", "李娜"] and roster.warnings


@pytest.mark.parametrize(("separator", "count"), [(",", 300_000), (",", 50_000), ("、", 50_000)])
def test_a_huge_line_of_names_is_rejected_without_reading_each(separator: str, count: int) -> None:
    roster = read_roster(separator.join(["ab"] * count))
    assert "at most 1000 entrants" in roster.problems[0].message and len(roster.problems) <= 1_001


@pytest.mark.parametrize(
    "text",
    [
        "学号/工号,学生姓名\n2024001,张三",
        "编号,学号/工号,姓名\n1,2024001,张三",
        "名字,姓氏,学号\n三,张,2024001",
        "姓名,姓氏,学号\n张三,张,2024001",
        "学号/工号,学号,姓名,手机\n9999,2024001,张三,13800000001",
    ],
)
def test_the_titles_of_learning_platforms_are_read(text):
    roster = read_roster(text)
    assert [(row.student_number, row.name) for row in roster.rows] == [("2024001", "张三")]
    assert roster.warnings == []


@pytest.mark.parametrize(
    ("text", "line", "message"),
    [
        ("2024001,张三\n学号,姓名\n2024002,李四", 1, "above the header"),
        ("学号,姓名,备注\n2024001,张三\n,,2024002", 3, "without a name"),
        ("First name,Nachname\nAda,Lovelace", 2, "part of a name"),
        ("班级,姓名\n1班,张三\n,李四", 3, "no class for 1 of 2"),
    ],
)
def test_a_warning_names_the_line_that_was_not_read_in_full(text, line, message):
    (warning,) = read_roster(text).warnings
    assert warning.line == line and message in warning.message


def test_a_random_roster_is_read_in_full_or_warns_of_each_missing_part():
    people = {
        "student_number": ["2024001", "2024002", "2024003", "2024004"],
        "name": ["张三", "李思思", "王五", "欧阳娜娜"],
        "group": ["1班", "1班", "2班", "2班"],
    }
    words = {"student_number": "student number", "name": "part of a name", "group": "class"}
    rng = random.Random(1)
    outcomes = set()
    for _ in range(200):
        columns = [
            [rng.choice(["学号", "学号/工号", "一卡通", "SIS ID"]), *people["student_number"]],
            [rng.choice(["班级", "所在单位"]), *rng.choice([people["group"], ["1班", "", "2班", ""]])],
            *rng.sample([["编号", *"1234"], ["性别", *"男女男女"], ["年级", *["2024"] * 4]], rng.randint(0, 3)),
        ]
        if rng.random() < 0.5:
            columns.append(["姓名", *people["name"]])
        else:
            columns.append([rng.choice(["姓", "姓氏", "贵姓"]), "张", "李", "王", "欧阳"])
            columns.append([rng.choice(["名", "名字"]), "三", "思思", "五", "娜娜"])
        rng.shuffle(columns)
        lines = list(map(rng.choice(",\t").join, zip(*columns, strict=True)))
        has_header = rng.random() < 0.8
        roster = read_roster("\n".join(lines if has_header else lines[1:]))
        if roster.problems:
            assert not has_header, lines
            continue
        for part, right in people.items():
            is_whole = [getattr(row, part) for row in roster.rows] == right
            assert is_whole != any(words[part] in warning.message for warning in roster.warnings), (part, lines)
            outcomes.add((part, is_whole))
    assert len(outcomes) == 6


def test_a_student_called_sum_is_not_a_totals_row() -> None:
    assert [row.name for row in read_roster("Name,ID\nSum,00123\nTotal,1").rows] == ["Sum"]


def test_lost_leading_zeros_are_pointed_out() -> None:
    (warning,) = read_roster("1001\t张伟\n1002\t李娜\n998\t王芳").warnings
    assert (warning.line, warning.value) == (3, "998")


def test_a_number_that_looks_like_an_order_id_gets_another_user_name() -> None:
    assert read_roster("A2026000001\t张伟").rows[0].username == "s-A2026000001"


def test_written_text_is_never_a_formula_and_numbers_stay_numbers() -> None:
    data = write_csv(
        [["=cmd|' /C calc'!A0", "@SUM(1)", " +1", "007", "202601010001", "1-2", "张伟", Decimal("-1.5"), None]]
    )
    assert next(csv.reader([data.decode("utf-8-sig")])) == [
        "'=cmd|' /C calc'!A0", "'@SUM(1)", "' +1", '="007"', '="202601010001"', '="1-2"', "张伟", "-1.5", "",
    ]  # fmt: skip
