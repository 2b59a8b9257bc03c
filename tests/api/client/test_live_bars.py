"""A live run's first bars and slow queries, against a scripted client. `vnpy/live_bars.py` uses a cluster."""

import signal
import threading
from datetime import datetime
from types import SimpleNamespace as Body
from unittest.mock import Mock

import pytest

from qaexchange import errors
from qaexchange.strategy import Strategy, StrategyError, live, retries, stop_guard
from qaexchange.strategy.records import SHANGHAI
from tests.api.client.test_live_strategy import NAME, Client, run

COLUMNS = ["timestamp", "open", "high", "low", "close", "volume", "turnover", "open_interest", "log_index"]
TOO_SLOW = errors.BadRequest("the query took longer than 20 s")


def at(text):
    """Convert a day of March 2024 and a time. The 8th is a Friday."""
    return int(datetime.fromisoformat(f"2024-03-{text}").replace(tzinfo=SHANGHAI).timestamp()) * 10**9


@pytest.fixture(autouse=True)
def short_waits(monkeypatch):
    for name in ("RETRY_S", "EXIT_WAIT_S"):
        monkeypatch.setattr(live, name, 0)
    monkeypatch.setattr(stop_guard, "STOPS_WAIT_S", 0)
    for name in ("POLL_S", "FIRST_PAUSE_S"):
        monkeypatch.setattr(retries, name, 0.001)


class Closed(Client):
    """A market that was settled on Friday, and opens at the first step. `bars` has the starts for each period."""

    def __init__(self, bars, quotes=()):
        super().__init__(lambda _: setattr(self, "phase", "continuous"), id)
        self.phase = "closed"
        self.bars = bars
        self.quotes = quotes

    def playback(self):
        return Body(recorded_time=False)

    def instrument(self, name):
        return Body(**vars(super().instrument(name)) | {"phase": self.phase, "calendar": "night"})

    def market_session(self):
        hours = ("08 21:00", "09 01:00"), ("11 09:00", "11 11:30"), ("11 13:30", "11 15:00")
        sessions = [Body(start_ns=at(start), end_ns=at(end)) for start, end in hours]
        return Body(began_ns=at("08 15:20"), calendars=[Body(calendar_id="night", sessions=sessions, next_change_ns=0)])

    def tick(self, name):
        return Body(**vars(super().tick(name)) | {"time_ns": at("11 13:30") + self.index * live.MINUTE_NS})

    def klines(self, _, period, limit, start_ns=None, end_ns=2**63):
        starts = [start for start in map(at, self.bars.get(period, ())) if (start_ns or 0) <= start <= end_ns]
        starts = starts[-limit:] if start_ns is None else starts[:limit]
        return Body(columns=COLUMNS, rows=[[start, *[1] * 8] for start in starts])

    def tick_history(self, _, start_ns):
        rows = [[time_ns, 1, 2, None] for time_ns in map(at, self.quotes) if time_ns >= start_ns]
        return Body(columns=["timestamp", "bid_price", "ask_price", "volume"], rows=rows)


@pytest.mark.parametrize(
    ("period", "last_bar", "last_minute", "quote", "is_due"),
    [
        pytest.param("1d", "08 00:00", "08 14:59", "08 14:59", True, id="evening"),
        pytest.param("1d", "08 00:00", "08 14:59", "08 20:59", True, id="auction"),
        pytest.param("1d", "08 00:00", "08 21:00", "08 14:59", False, id="after the night"),
        pytest.param("1d", "08 00:00", "08 14:59", "09 00:30", False, id="quotes after midnight"),
        pytest.param("1d", "07 00:00", "07 14:59", "08 10:00", False, id="a day of quotes"),
        pytest.param("1d", "07 00:00", "07 14:59", "07 14:59", True, id="a day of nothing"),
        pytest.param("1d", "07 00:00", "08 14:59", "08 14:59", True, id="settled late"),
        pytest.param("1m", "11 11:29", "11 11:29", "11 11:30", True, id="lunch"),
        pytest.param("1m", "11 11:20", "11 11:20", "11 11:25", False, id="quotes before lunch"),
        pytest.param("60m", "11 10:00", "11 11:29", "11 11:29", False, id="unfinished hour"),
    ],
)
def test_the_last_bar_is_either_due_or_history(period, last_bar, last_minute, quote, is_due):
    seen = []

    class Recorder(Strategy):
        def on_start(self):
            self.period = period
            seen.append([bar.start_ns for bar in self.history(NAME, 1)])

        def on_bar(self, bar):
            seen.append(bar.start_ns)

    run(Recorder, Closed({"1m": [last_minute], period: ["01 00:00", last_bar]}, [quote]))
    assert seen == ([[at("01 00:00")], at(last_bar)] if is_due else [[at(last_bar)]])


@pytest.mark.parametrize("call", ["instrument", "playback", "klines", "tick_history"])
def test_a_failure_at_the_start_is_reported_and_repeated(call, capsys):
    client = Closed({"1m": ["11 11:29"]})
    answer = getattr(client, call)
    failures = [errors.Unavailable("ReadTimeout")] + [TOO_SLOW] * (call in ("klines", "tick_history"))
    seen = []

    def fail_first(*arguments, **named):
        if failures:
            raise failures.pop()
        return answer(*arguments, **named)

    class Recorder(Strategy):
        def on_bar(self, bar):
            seen.append(bar.start_ns)

    setattr(client, call, fail_first)
    run(Recorder, client)
    assert seen == [at("11 11:29")]
    assert "ReadTimeout" in capsys.readouterr().out


@pytest.mark.parametrize("in_callback", [False, True])
def test_a_stop_triggers_while_a_query_hangs(in_callback, monkeypatch):
    seen = []
    has_sold = threading.Event()

    class Slow(Closed):
        hangs = False

        def klines(self, *arguments, **named):
            if self.hangs:
                assert has_sold.wait(30)
            return super().klines(*arguments, **named)

        def submit(self, new):
            seen.append(new.direction)
            self.buy(2)
            has_sold.set()
            return super().submit(new)

    class Protected(Strategy):
        def on_start(self):
            if not in_callback:
                self.protect()

        def protect(self):
            self.submit_stop(NAME, "SELL", "CLOSE", 2, 10**6)
            client.hangs = True

        def on_bar(self, bar):
            if in_callback:
                self.protect()
                self.history(NAME, 5)
            seen.append("bar")

        def on_fill(self, fill):
            seen.append("fill")

    client = Slow({"1m": ["11 11:29"]})
    monkeypatch.setattr(live.Live, "_listen", lambda self: self._step(1))
    live.run(Protected, client, instruments=[NAME])
    assert seen == (["SELL", "bar", "fill"] if in_callback else ["SELL", "fill", "bar"])


def test_ctrl_c_ends_a_run_whose_queries_keep_failing():
    seen = []

    def refuse(*_, **__):
        raise TOO_SLOW

    class Bidder(Strategy):
        def on_start(self):
            self.submit(NAME, "BUY", "OPEN", 1, 5)

        def on_tick(self, tick):
            signal.raise_signal(signal.SIGINT)
            self.history(NAME, 1)

        def on_stop(self):
            seen.append(len(client.resting))

    client = Client(id)
    client.klines = refuse
    run(Bidder, client)
    assert (seen, client.resting) == ([1], {})


def test_on_stop_may_wait_for_a_query_after_ctrl_c():
    client = Client(id)
    failures = [TOO_SLOW]
    sent = []

    def fail_first(*_, **__):
        if failures:
            raise failures.pop()
        return Body(columns=[], rows=[])

    class Closer(Strategy):
        def on_tick(self, tick):
            signal.raise_signal(signal.SIGINT)

        def on_stop(self):
            client.klines = fail_first
            self.history(NAME, 1)
            self.submit(NAME, "SELL", "CLOSE", 2, 5)

    def submit(new):
        sent.append(new.direction)
        return Client.submit(client, new)

    client.submit = submit
    run(Closer, client)
    assert sent == ["SELL"]


def test_a_query_that_never_succeeds_in_on_stop_keeps_no_order_waiting(monkeypatch, capsys):
    monkeypatch.setattr(live, "ON_STOP_WAIT_S", 0)
    client = Client(id)
    client.submit = Mock(wraps=client.submit)

    class Closer(Strategy):
        def on_tick(self, tick):
            signal.raise_signal(signal.SIGINT)

        def on_stop(self):
            self.submit(NAME, "SELL", "CLOSE", 2, 5)
            client.klines = Mock(side_effect=TOO_SLOW)
            self.history(NAME, 1)

    run(Closer, client)
    assert (client.submit.call_count, client.resting) == (1, {})
    assert "on_stop did not finish" in capsys.readouterr().out


def test_a_busted_last_bar_does_not_turn_the_history_into_new_bars():
    seen = []

    class Busted(Closed):
        def klines(self, *arguments, **named):
            answer = super().klines(*arguments, **named)
            for row in answer.rows:
                if row[0] == at("11 11:29"):
                    row[COLUMNS.index("volume")] = 0
            return answer

    class Recorder(Strategy):
        def on_bar(self, bar):
            seen.append(bar.start_ns)

    run(Recorder, Busted({"1m": ["01 09:00", "04 09:00", "11 11:28", "11 11:29"]}, ["11 11:29"]))
    assert seen == []


def test_a_wrong_address_ends_the_run():
    client = Client()
    client.accounts = Mock(side_effect=[errors.Unavailable("connection refused")])
    with pytest.raises(errors.Unavailable):
        run(type("Idle", (Strategy,), {"on_tick": print}), client)


def test_a_wrong_period_from_on_start_is_not_retried_as_a_refused_query():
    class Wrong(Strategy):
        def on_start(self):
            self.period = "2m"

        def on_bar(self, bar):
            pass

    with pytest.raises(StrategyError, match="period is '2m'"):
        run(Wrong, Closed({}))


@pytest.mark.parametrize("period", ["1m", "1d"])
@pytest.mark.parametrize("changed", ["volume", "pre_close", "pre_open_interest"])
def test_a_bar_that_a_settlement_closes_comes_before_the_next_tick(period, changed):
    seen = []

    def settle(client):
        rows = [[0, *[1] * 7, client.index]]
        client.klines = lambda *_, **__: Body(columns=COLUMNS, rows=rows)
        client.tick = lambda name: Body(**vars(Client.tick(client, name)) | {changed: 1})

    class Recorder(Strategy):
        def on_bar(self, bar):
            seen.append("bar")

        def on_tick(self, tick):
            seen.append("tick")

    Recorder.period = period
    run(Recorder, Client(id, settle))
    assert seen == ["tick", "bar", "tick"]


def test_a_slow_query_is_reported_with_the_real_time(monkeypatch, capsys):
    monkeypatch.setattr(retries, "NOTICE_S", 0, raising=False)
    monkeypatch.setattr(live.time, "time_ns", lambda: at("20 10:00"))
    monkeypatch.setattr(retries, "wait", Mock(side_effect=[Body(done=False), Body(done=True)]))

    class Reader(Strategy):
        def on_tick(self, tick):
            self.history(NAME, 1)

    run(Reader, Client(id))
    assert "2024-03-20 10:00:00.000 still waiting for the history" in capsys.readouterr().out
