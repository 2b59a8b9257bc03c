"""Backtests give the results that each release gave on the same files, apart from the differences listed here."""

import json
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

import pytest

from qaexchange import Strategy
from qaexchange.backtest import Data, ReadOptions, backtest
from tests.released import backtests, changed_backtests

pytestmark = pytest.mark.integration

RECORDED = {
    path.parent.name: json.loads(path.read_bytes()) for path in Path(__file__).parent.glob(f"*/{backtests.RECORDING}")
}
BOTH = ("0.12.0", "0.13.0")
EVERY_RUN = tuple(backtests.RUNS)
WITH_TRADE = ("trade", "dates and trade")
FIGURES = ("fills", "profit before fees", "fees")
SERIES = ("RiceQuant's series with months", "RiceQuant's minutes with months", "Tushare's series with months")
TQSDK = "TqSdk's series with months"
OTHER_TITLE = "a series with another title for its months"
ONLY_MAINS = "only each day's main contract"


class Difference(NamedTuple):
    releases: tuple[str, ...]
    layouts: tuple[str, ...]
    runs: tuple[str, ...]
    fields: tuple[str, ...]
    reason: str


# A run that a release refused may succeed now without an entry. No entry lets a run fail.
INTENDED = (
    Difference(
        releases=("0.12.0",),
        layouts=SERIES,
        runs=EVERY_RUN,
        fields=FIGURES,
        reason="The gap at a roll is no longer a profit, and the result shows the roll's trades in their months.",
    ),
    Difference(
        releases=("0.13.0",),
        layouts=(*SERIES, OTHER_TITLE),
        runs=EVERY_RUN,
        fields=("ids", "own fills", *FIGURES),
        reason="A series has one id and always rolls, and an order from a month's last bar is no longer dropped.",
    ),
    Difference(
        releases=BOTH,
        layouts=(TQSDK,),
        runs=EVERY_RUN,
        fields=("ids", "own fills", *FIGURES),
        reason="TqSdk's series was read as its months. It is now a series like those of the other vendors.",
    ),
    Difference(
        releases=BOTH,
        layouts=(ONLY_MAINS,),
        runs=WITH_TRADE,
        fields=("own fills", *FIGURES),
        reason="An order from a month's last bar is no longer dropped.",
    ),
    Difference(
        releases=BOTH,
        layouts=("CZCE's titles",),
        runs=EVERY_RUN,
        fields=("profit before fees",),
        reason="The column 今结算 was ignored, so open lots counted at the close instead of the settlement price.",
    ),
    Difference(
        releases=("0.12.0",),
        layouts=("CTP's ticks",),
        runs=WITH_TRADE,
        fields=FIGURES,
        reason="Since 0.13.0, a roll opens the new month at once, instead of waiting for its next tick.",
    ),
)


class ChangedRule(NamedTuple):
    run: Callable[[], object]
    before: object  # what the last release with the old rule printed
    now: object
    reason: str


# The recorded layouts meet none of these rules.
CHANGED_RULES = (
    ChangedRule(
        run=changed_backtests.entry_stop,
        before=["BUY 7006", "BUY 7007"],
        now=["BUY 7006"],
        reason="A tick that triggers a stop comes after the stop's fills, so an entry stop trades once.",
    ),
    ChangedRule(
        run=changed_backtests.take_profit,
        before=["BUY 7001", "SELL 7005", "BUY 7006"],
        now=["BUY 7001", "SELL 7005"],
        reason="A target does not buy back the strategy's own close.",
    ),
    ChangedRule(
        run=changed_backtests.opening_price,
        before=7_006,
        now=7_011,
        reason="Before the day's first trade, the last price is the previous close, and not the settlement price.",
    ),
    ChangedRule(
        run=changed_backtests.no_volume,
        before=["BUY 7012"],
        now=["BUY 7012", "SELL 7004"],
        reason="In ticks without volume, each change of the last price is a trade, which triggers stops.",
    ),
    ChangedRule(
        run=changed_backtests.annual_return,
        before=0.501,
        now=0.802,
        reason="The annual return counts by dates. These three days are 3/365 of a year, and no longer 3/252.",
    ),
    ChangedRule(
        run=changed_backtests.added_lot,
        before=["BUY 7012", "BUY 7005", "SELL 7004"],
        now=["BUY 7012", "BUY 7005"],
        reason="A target does not close the lots that the strategy's own order has added.",
    ),
    ChangedRule(
        run=changed_backtests.kept_id,
        before=["BUY 3000", "BUY 3000", "SELL 3000", "BUY 3100"],
        now=["BUY 3000", "SELL 3000", "BUY 3100"],
        reason="After a roll, the id of a former main contract means the current one in every method.",
    ),
    ChangedRule(
        run=changed_backtests.first_month,
        before=["BUY 3000", "SELL 3000", "BUY 3100"],
        now=["BUY 3100"],
        reason="A product starts in the month with the largest open interest, and not in the nearest one.",
    ),
    ChangedRule(
        run=changed_backtests.named_month,
        before=[5, 2],
        now=[3, 2],
        reason="After a roll, a product's position leaves out the lots that stay in a named month.",
    ),
)


@pytest.mark.parametrize("rule", CHANGED_RULES, ids=lambda rule: rule.run.__name__)
def test_a_changed_rule_gives_its_new_result(rule, tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    assert rule.run() == rule.now != rule.before, rule.reason


def intended_fields(release, layout, run):
    return {
        field
        for difference in INTENDED
        if release in difference.releases and layout in difference.layouts and run in difference.runs
        for field in difference.fields
    }


@pytest.mark.parametrize("layout", sorted({layout for layouts in RECORDED.values() for layout in layouts}))
def test_a_backtest_gives_the_results_of_each_release(layout, tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    by_input = {}  # most releases have recorded the same files
    for release, layouts in RECORDED.items():
        if layout not in layouts:
            continue
        recorded = layouts[layout]
        key = repr((recorded["files"], recorded["options"]))
        if key not in by_input:
            by_input[key] = backtests.outcomes(tmp_path / release, recorded)
        for run, old in recorded["outcomes"].items():
            new = by_input[key][run]
            assert new.get("fills"), (run, new)
            if "error" in old:
                continue
            intended = intended_fields(release, layout, run)
            same = old.keys() - intended
            assert {field: new[field] for field in same} == {field: old[field] for field in same}, (release, run)
            assert not intended or new != old, f"{release}, {run}: remove the difference that no longer exists"


@pytest.mark.parametrize("layout", [SERIES[2], TQSDK, OTHER_TITLE, ONLY_MAINS])
def test_the_orders_on_any_series_fill_as_they_did_on_one_without_rolls(layout, tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    outcomes = backtests.outcomes(tmp_path / "files", RECORDED["0.13.0"][layout])
    for run in WITH_TRADE:
        assert outcomes[run]["own fills"] == RECORDED["0.12.0"]["Sina's series"]["outcomes"][run]["own fills"]


def test_the_ids_and_bars_that_a_strategy_sees_are_final():
    changed = {release for entry in INTENDED if {"ids", "bars"} & set(entry.fields) for release in entry.releases}
    assert changed <= set(BOTH), "strategies rely on the ids and bars of 0.14.0"


@pytest.mark.parametrize("layout", [*SERIES, TQSDK, OTHER_TITLE])
def test_the_history_of_a_series_current_month_has_the_released_ids_and_bars(layout, tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    recorded = RECORDED["0.14.0"][layout]
    backtests.write_file(tmp_path / "a.csv", recorded["files"]["a.csv"])
    bars = []

    class Reader(Strategy):
        def on_stop(self):
            bars.extend(self.history("SHFE.rb2410", 99, "1d"))

    backtest(Reader, Data(play=tmp_path / "a.csv", options=ReadOptions(**recorded["options"])))
    released = recorded["outcomes"]["all"]
    assert sorted({bar.instrument_id for bar in bars}) == released["ids"]
    assert [f"{bar.time:%m-%d} {bar.close}" for bar in bars] == released["bars"]
