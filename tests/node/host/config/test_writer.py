"""Writing and editing TOML."""

from __future__ import annotations

import tomllib
from decimal import Decimal

import pytest
from hypothesis import given
from hypothesis import strategies as st

from node.host.config.writer import to_toml, with_table
from node.ops.install import hosts

SCALARS = st.one_of(
    st.booleans(),
    st.integers(-(2**63), 2**63 - 1),
    st.text(st.characters(exclude_categories=["Cs"])),
    st.decimals(allow_nan=False, allow_infinity=False, places=9, min_value=-(10**12), max_value=10**12),
)
KEYS = st.from_regex(r"[A-Za-z0-9_-]{1,10}", fullmatch=True)
INLINE = st.dictionaries(KEYS, SCALARS, max_size=2)
TABLES = st.dictionaries(KEYS, SCALARS | INLINE | st.lists(SCALARS | INLINE, max_size=3), max_size=4)
DOCUMENTS = st.dictionaries(KEYS, TABLES | st.lists(TABLES, min_size=1, max_size=3), max_size=4)


@pytest.mark.integration
@given(DOCUMENTS)
def test_document_round_trips(document):
    assert tomllib.loads(to_toml(document), parse_float=Decimal) == document


def test_unsupported_type_is_rejected():
    with pytest.raises(TypeError, match="bytes cannot be written"):
        to_toml({"a": {"b": b"c"}})


def test_control_characters_are_written_as_toml_1_0():
    document = {"a": {"b": "\x1b\x7f\x00\\e"}}
    assert tomllib.loads(to_toml(document)) == document


@pytest.mark.parametrize(
    "text",
    [
        "# ours\n[ backup ] # nightly\n\"to\" = 'old' # why\nkeep = 3\n",
        '# ours\nbackup = { to = "old", keep = 3 } # why\n',
        '# ours\nbackup.to = "old" # why\nbackup.keep = 3\n',
        '# ours\n[backup]\nto = """\n[old]""" # why\nkeep = 3\n',
        '# ours\r\n[backup]\r\nkeep = 3 # why\r\nto = [\r\n  "old",\r\n]\r\n',
    ],
)
def test_edit_works_for_every_table_syntax(text):
    edited = with_table(text, "backup", {"to": "new", "every": 2})
    assert tomllib.loads(edited) == {"backup": {"to": "new", "keep": 3, "every": 2}}
    assert edited.startswith("# ours") and "# why" in edited


def test_a_node_is_added_after_the_last_one_and_every_other_line_stays():
    first = '[[nodes]] # Shanghai\nname = "n1"\n\n# moved in May\napi = "a:1"\n# api = "b:1"\n'
    rest = "\n# Tuned for our network.\n[raft]\nheartbeat_ms = 40   # not less\n"
    (host,) = hosts.read("b.example")
    added = hosts.table("n2", host, joins=True).rstrip("\n")
    assert hosts.with_node(first + rest, "n2", host) == f"{first}\n{added}\n{rest}"


def test_a_node_is_added_to_an_inline_array():
    (host,) = hosts.read("b.example")
    edited = hosts.with_node('nodes = [{ name = "n1" }] # all', "n2", host)
    assert [node["name"] for node in tomllib.loads(edited)["nodes"]] == ["n1", "n2"]
    assert "# all" in edited
