"""The generated configuration reference, docs/configuration.md."""

import re
from pathlib import Path

import pytest

from node.host.config import reference

ROOT = Path(__file__).parents[4]
SHIPPED = (ROOT / "cluster.toml").read_text("utf-8")


def test_reference_is_up_to_date():
    assert reference.PATH.read_text("utf-8") == reference.render(SHIPPED), "run `python -m node.host.config.reference`"


def test_key_without_a_description_is_an_error():
    with pytest.raises(ValueError, match=r"demo\.seed has no description"):
        reference.render(re.sub(r"(?m)^(# seed = 7) .*", r"\1", SHIPPED))


def test_descriptions_span_lines_and_include_commented_out_keys():
    text = "[a]\nx = 1 # First\n      # line.\n# A remark.\n# y = 2 # Optional.\nz = 3\n[[b]]\nx = 4 # Other.\n"
    assert reference.descriptions(text) == {("a", "x"): "First line.", ("a", "y"): "Optional.", ("b", "x"): "Other."}


def test_every_environment_variable_is_documented():
    sources = [path for package in ("api", "consensus", "node", "storage") for path in (ROOT / package).rglob("*.py")]
    used = {
        name
        for path in sources
        if path != Path(reference.__file__) and "node_modules" not in path.parts
        for name in re.findall(r'"(QAEXCHANGE_[A-Z0-9_]+)"', path.read_text("utf-8"))
    }
    assert used == {name for name, _, _ in reference.VARIABLES if name.startswith("QAEXCHANGE_")}
