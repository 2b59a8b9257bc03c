"""A restarted run gets a bar only if no earlier run can have got it."""

from types import SimpleNamespace

import pytest

from qaexchange.strategy.due_bars import DueBars

START_NS = 60 * 10**9


@pytest.mark.parametrize(
    ("ticked", "due_for_on_bar", "due_for_on_all_bars"),
    [([], True, True), (["al"], True, False), (["cu"], False, False), (["al", "cu"], False, False)],
)
def test_any_contracts_tick_has_delivered_all_bars(ticked, due_for_on_bar, due_for_on_all_bars):
    class WithHistory(DueBars):
        _recording_start_ns = 0

        def _read_newest(self, name, period):
            return SimpleNamespace(start_ns=START_NS), 2 * START_NS

        def _read_has_ticked(self, name, end_ns):
            return name in ticked

    watches = {name: SimpleNamespace(key=name, contract=SimpleNamespace(instrument_id=name)) for name in ("al", "cu")}
    trader = SimpleNamespace(watches=watches, products={}, strategy=SimpleNamespace(period="1m"))
    bars = WithHistory(trader, None, None, None)
    assert (bars.first_start_ns(watches["cu"], for_all_bars=False) <= START_NS) == due_for_on_bar
    assert (bars.first_start_ns(watches["cu"], for_all_bars=True) <= START_NS) == due_for_on_all_bars
