"""A table gives the same names in every encoding that we accept."""

import random

import pytest

from api.operations.tables.problems import Unreadable
from api.operations.tables.roster import read_roster
from api.operations.tables.text import decode

SURNAMES = "王李张刘陈杨黄赵吴周徐孙马朱胡郭何高林罗"
GIVEN = "伟芳娜秀英敏静丽强磊军洋勇艳杰娟涛明超珺喆"
WESTERN = ["Jürgen Müller", "José García", "François Lefèvre", "Søren Åberg", "Zoë Weiß", "João Conceição"]
ENGLISH = ["John Smith", "Anna Jones", "Peter Brown"]
UNICODE = ["utf-8", "utf-8-sig", "utf-16", "utf-16-le", "utf-16-be", "utf-32"]


def chinese_name(dice):
    return dice.choice(SURNAMES) + "".join(dice.choices(GIVEN, k=2))


def traditional_name(dice):
    return dice.choice("陳林黃張李王吳劉蔡楊高") + "".join(dice.choices("家豪志明俊傑淑芬美玲雅婷雪", k=2))


def western_name(dice):
    return dice.choice(WESTERN)


def names_read(names, encoding, header="student number,name"):
    rows = [f"{20270001 + at},{name}" for at, name in enumerate(names)]
    roster = read_roster("\r\n".join([header, *rows, ""]).encode(encoding))
    assert roster.problems == []
    return [row.name for row in roster.rows]


@pytest.mark.parametrize(
    ("make_name", "code_page"), [(chinese_name, "gbk"), (traditional_name, "cp950"), (western_name, "cp1252")]
)
@pytest.mark.parametrize("english_rows", [0, 30])
def test_random_rosters_keep_their_names(make_name, code_page, english_rows):
    dice = random.Random(english_rows)
    refusals = 0
    for _ in range(20):
        names = [make_name(dice) for _ in range(dice.randint(5, 30))] + dice.choices(ENGLISH, k=english_rows)
        dice.shuffle(names)
        refusals += is_refused(names, code_page)
        for encoding in UNICODE:
            assert names_read(names, encoding) == names, encoding
    assert refusals <= 2


@pytest.mark.parametrize(
    ("names", "code_page"), [(["张伟", "Ada Lovelace"], "cp1252"), (["李娜", "王小明", "陈静", "François"], "gbk")]
)
def test_a_name_that_excel_has_damaged_is_rejected(names, code_page):
    roster = read_roster("\r\n".join(["name", *names]).encode(code_page, "replace"))
    assert roster.rows == []
    assert ["replaced characters with ?" in one.message for one in roster.problems] == [True]


@pytest.mark.parametrize(
    ("names", "code_page"),
    [
        (["Иванов Пётр", "Ольга Петрова"], "cp1251"),
        (["Иванов Пётр", "Ольга Петрова"], "koi8-r"),
        (["Νίκος Παπαδόπουλος"], "cp1253"),
        (["Łukasz Wójcik", "Małgorzata Dąbrowska", "Paweł Zieliński", "Michał Woźniak"], "cp1250"),
        (["Şule Yıldız", "Çağlar Öztürk", "Ayşe Yılmaz", "Barış Doğan"], "cp1254"),
        (["佐藤 健", "田中 さくら", "鈴木 一郎"], "cp932"),
    ],
)
def test_another_alphabet_is_not_read_as_western_names(names, code_page):
    table = "\n".join(["name", *names]).encode(code_page)
    with pytest.raises(Unreadable, match="save it as CSV"):
        decode(table, 1_000, has_names=True)


@pytest.mark.parametrize(
    "name", ["刘喆", "王珺", "李堃", "陈旻昇", "黃偉", "旻玥", "Lily李", "Amy陈", "陈Amy", "昇", "镕", "郑伟", "谢霞强"]
)
def test_one_chinese_name_is_too_little_to_show_its_code_page(name):
    assert is_refused([name], "gbk")
    assert not is_refused([name], "utf-8")


def test_utf8_with_a_row_in_another_encoding_is_refused():
    table = "\n".join(["name", *WESTERN, ""]).encode() + "René Lee\n".encode("cp1252")
    with pytest.raises(Unreadable, match="save it as CSV"):
        decode(table, 1_000, has_names=True)


def test_a_gbk_roster_may_mix_capitals_with_chinese():
    assert not is_refused(["张伟 MBA班A组", "李娜 MBA班B组", "王小明 MBA班A组"], "gbk")


def test_western_names_may_have_several_accents_in_a_row():
    names = ["Þórður Sæþórsson", "Päivi Jääskeläinen", "João Conceição", "Jürgen Größe"]
    assert names_read(names, "cp1252") == names


def test_a_gbk_header_is_found_above_many_english_rows():
    names = ENGLISH * 100
    assert names_read(names, "gbk", "学号,姓名") == names


def test_a_name_far_into_a_large_file_decides_the_encoding():
    text = "username\n" + "ada\n" * 100_000 + "张伟\n李娜\n"
    for has_names in (False, True):
        assert decode(text.encode("gbk"), 10**6, has_names=has_names) == (text, "gb18030")


@pytest.mark.parametrize("source", [b"name\nAda Lovelace\n", "name\n\u05a3\u03b0\n"])
def test_ascii_files_and_pasted_text_are_utf8(source):
    assert read_roster(source).encoding == "utf-8"


@pytest.mark.parametrize("has_names", [False, True])
def test_a_zero_byte_is_an_error(has_names):
    with pytest.raises(Unreadable, match="line 2: contains a zero byte"):
        decode(b"student number,name\n20270001,Ada\0 Lovelace\n20270002,Alan Turing\n", 1_000, has_names=has_names)


FIRST_NAMES = [
    "José", "René", "Zoë", "Björn", "Jürgen", "Søren", "Émile", "Óscar", "Inés",
    "João", "Luís", "Åsa", "Éléa", "Chloé", "Raúl", "Anaïs", "Günter", "Ann",
]  # fmt: skip
LAST_NAMES = [
    "García", "Müller", "Muñoz", "Díaz", "Weiß", "Álvarez", "Lefèvre", "Öz", "Conceição",
    "Gómez", "Jääskeläinen", "O’Brien", "Núñez", "Lee",
]  # fmt: skip
COMMON_CHARACTERS = [bytes([row, cell]).decode("gbk") for row in range(0xB0, 0xD7) for cell in range(0xA1, 0xFF)]


def is_refused(names, encoding):
    """Return whether a table is refused. Otherwise its names must be right."""
    text = "\r\n".join(["number,name", *(f"{at},{name}" for at, name in enumerate(names)), ""])
    try:
        assert decode(text.encode(encoding), 10**6, has_names=True)[0] == text
    except Unreadable as error:
        assert "save it as CSV (UTF-8)" in str(error)
        return True
    return False


@pytest.mark.parametrize("style", [str, str.upper])
def test_western_names_are_never_misread(style):
    dice = random.Random(1)
    for _ in range(100):
        names = [style(f"{dice.choice(FIRST_NAMES)} {dice.choice(LAST_NAMES)}") for _ in range(dice.randint(1, 5))]
        is_refused(names, "mac_roman")
        assert not is_refused(names, "utf-8")
        is_refused(names, "cp1252")


@pytest.mark.parametrize("name", [*FIRST_NAMES, *LAST_NAMES])
def test_a_single_accent_is_never_misread(name):
    for encoding in ("mac_roman", "cp1252"):
        is_refused([name, *ENGLISH], encoding)


def test_short_chinese_names_are_never_misread():
    dice = random.Random(1)
    for _ in range(150):
        is_refused([dice.choice(COMMON_CHARACTERS)], "gbk")
        is_refused([dice.choice(SURNAMES) + dice.choice(COMMON_CHARACTERS)], "gbk")
        is_refused([dice.choice(COMMON_CHARACTERS), chinese_name(dice)], "gbk")


@pytest.mark.parametrize("name", ["Kaʻiulani Lee", "Oʻktam Aliev"])
def test_utf8_is_accepted_if_gbk_would_put_chinese_inside_a_word(name):
    assert not is_refused([name], "utf-8")


def test_doubtful_utf8_is_accepted_with_the_mark_that_the_error_asks_for():
    text = "name,class\nAnn,α\n"
    with pytest.raises(Unreadable, match="byte-order mark"):
        decode(text.encode("utf-8"), 1_000, has_names=True)
    assert decode(text.encode("utf-8-sig"), 1_000, has_names=True)[0] == text
