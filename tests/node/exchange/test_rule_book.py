"""RULES.md is complete: every cited rule exists, and every rule has a tested example."""

from __future__ import annotations

import re
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
RULES = ROOT / "node/exchange/RULES.md"
ROOMS = ("api", "chaos", "node", "tests")
WITHOUT_SCENARIO = {
    "contest-results",  # rules that decide no order's outcome, and where they are tested instead
    "changes-in-steps",  # test_term_changes.py
    "confirmations",  # tests/api/rest/admin/test_confirmations.py
    "generated-market",  # tests/api/rest/admin/test_generator.py
    "history-import",  # test_history_import.py
    "k-lines",  # tests/node/history/test_rows.py
    "live-prices",  # tests/node/prices/live
    "main-contracts",  # test_main_contracts.py
    "playback",  # tests/node/prices/playback
}

SECTIONS = dict(re.findall(r"^### (\S+)\n(.*?)(?=^##|\Z)", RULES.read_text("utf-8"), re.MULTILINE | re.DOTALL))


def test_every_cited_rule_exists() -> None:
    cited: dict[str, str] = {}
    for room in ROOMS:
        for path in (*(ROOT / room).rglob("*.py"), *(ROOT / room).rglob("*.txt")):
            found = re.findall(r"RULES\.md, ([a-z]+(?:-[a-z]+)*)", path.read_text("utf-8"))
            cited |= dict.fromkeys(found, str(path.relative_to(ROOT)))
    assert len(cited) > 25
    assert {name: where for name, where in cited.items() if name not in SECTIONS} == {}


def test_every_rule_has_a_tested_example() -> None:
    without = {name for name, text in SECTIONS.items() if not re.search(r"\]\(\.\./\.\./tests/golden/\w+\.txt\)", text)}
    assert without == WITHOUT_SCENARIO
    linked = {target for text in SECTIONS.values() for target in re.findall(r"\]\((\.\./[^)#]+)", text)}
    assert {target for target in linked if not (RULES.parent / target).exists()} == set()


def test_the_table_of_contents_names_every_rule() -> None:
    contents = RULES.read_text("utf-8").partition("## Numbers")[0]
    assert re.findall(r"\[([a-z-]+)\]\(#([a-z-]+)\)", contents) == [(name, name) for name in SECTIONS]
