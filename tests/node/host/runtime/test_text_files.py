"""Settings and JSON files are UTF-8, and an error names any other encoding."""

import msgspec
import pytest

from node.host.runtime import json_files
from node.host.runtime.text_files import text_of


class Note(msgspec.Struct):
    text: str


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
@pytest.mark.parametrize("ending", ["\n", "\r\n", "\r"])
def test_marks_and_line_endings_do_not_matter(encoding, ending):
    text = '{\n"text": "交易所"}\n'
    data = text.replace("\n", ending).encode(encoding)
    assert text_of(data) == text
    assert json_files.decode(data, Note) == Note("交易所")


@pytest.mark.parametrize(
    ("word", "encoding", "says"),
    [
        ("上海期货交易所", "gbk", "line 2 .* GBK"),
        ("Zürich", "cp1252", "line 2 is not UTF-8 text"),
        ("plain", "utf-16", "UTF-16"),
        ("plain", "utf-16-le", "UTF-16"),
        ("plain", "utf-32", "UTF-32"),
    ],
)
def test_an_error_names_the_encoding(word, encoding, says):
    data = f'{{\n"text": "{word}"}}'.encode(encoding)
    with pytest.raises(msgspec.DecodeError, match=f"{says}.*save it as UTF-8"):
        json_files.decode(data, Note)
