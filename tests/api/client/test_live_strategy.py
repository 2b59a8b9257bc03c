"""A live strategy against a scripted client, for what is hard to time on a cluster (tests/e2e/test_strategies.py)."""

from __future__ import annotations

import errno
import signal
import threading
from collections.abc import Callable
from contextlib import nullcontext, redirect_stdout
from itertools import count
from types import SimpleNamespace as Body
from typing import Any

import pytest

from node.views.tape import ACCOUNT_FILLS_MAX
from qaexchange import errors
from qaexchange.strategy import Fill, Strategy, StrategyError, Tick, live

NAME = "SHFE.ru2105"
EXCHANGES = count(1)


class Client:
    """An account that holds two lots. Each step runs one function of the script, and then shows a new tick."""

    def __init__(self, *script: Callable[[Client], object]) -> None:
        self.script, self.index = list(script), 1
        self.traded: list[Body] = []
        self.resting: dict[str, Body] = {}
        self.failures: list[errors.ClientError] = []  # of the next cancels
        self.user = Body(created_at_ns=next(EXCHANGES))
        self.buy(2)

    def me(self) -> Body:
        return self.user

    def buy(self, lots: int, *, busted: bool = False) -> None:
        self.index += 1
        trade = Body(
            instrument_id=NAME, exchange_id="SHFE", trade_id=str(self.index), order_id="", direction="BUY",
            offset="OPEN", price=1, volume=lots, commission=0, is_taker=True, trade_time_ns=self.index, busted=busted,
            log_index=self.index,
        )  # fmt: skip
        self.traded.insert(0, trade)

    def step_playback(self, *_: object, **__: object) -> Body:
        if not self.script:
            return Body(state="ended")
        self.script.pop(0)(self)
        self.index += 1
        return Body(state="paused")

    def accounts(self) -> list[Body]:
        return [Body(account_id="A1", account_name="main")]

    def account(self, _: str) -> Body:
        return Body(balance=10**6, available=10**6, margin=0)

    def instrument(self, name: str) -> Body:
        return Body(
            instrument_id=name, product="ru", price_tick=5, volume_multiple=10, volume_max=9, phase="continuous",
            open=None, pre_close=None, pre_settlement=None, lower_limit=None, upper_limit=None, status="active",
        )  # fmt: skip

    def instruments(self, **_: object) -> list[Body]:
        return [self.instrument(NAME)]

    def market_session(self) -> Body:
        return Body(calendars=[])

    def tick(self, name: str) -> Body:
        fields = dict.fromkeys((*Tick.__struct_fields__, "log_index"), self.index)
        return Body(**fields | {"instrument_id": name, "pre_close": 0, "pre_open_interest": 0})

    def trades(self, _: str, page: int, page_size: int, start_ns: int) -> Body:
        assert page * page_size <= ACCOUNT_FILLS_MAX, "later pages are slow"
        listed = [trade for trade in self.traded if trade.trade_time_ns >= start_ns]
        return Body(items=listed[(page - 1) * page_size : page * page_size])

    def with_options(self, **_: object) -> Client:
        return self

    def klines(self, *_: object, **__: object) -> Body:
        return Body(columns=[], rows=[])

    def iter_trades(self, *_: object, **__: object) -> list[Body]:
        return self.traded

    def positions(self, _: str) -> list[Body]:
        lots = sum(trade.volume for trade in self.traded if not trade.busted)
        sides = {"long": lots, "long_today": lots, "long_his": 0, "short": 0, "short_today": 0, "short_his": 0}
        return [Body(instrument_id=NAME, **{f"volume_{side}": value for side, value in sides.items()})]

    def orders(self, *_: object, **__: object) -> Body:
        return Body(items=list(self.resting.values()), total=len(self.resting))

    def submit(self, new: Any) -> Body:
        order = self.resting[name] = Body(
            order_id=(name := f"O{len(self.resting)}"), instrument_id=NAME, status="Accepted", volume=new.volume,
            filled_volume=0, price=new.price or None, cancel_reason=None, alive=True,
            client_order_id=new.client_order_id, direction=new.direction, offset=new.offset,
        )  # fmt: skip
        return order

    def cancel(self, _: str, order_id: str, **__: object) -> None:
        if self.failures:
            raise self.failures.pop(0)
        del self.resting[order_id]


def run(kind: type, client: Any) -> None:
    live.run(kind, client, instruments=[NAME], step=1)


def test_the_position_follows_the_exchange_through_busts() -> None:
    seen: list[object] = []

    class Watcher(Strategy):
        def on_tick(self, tick: Tick) -> None:
            seen.append(self.position(NAME))

        def on_fill(self, fill: Fill) -> None:
            seen.append(f"bought {fill.volume}")

    run(
        Watcher,
        Client(lambda c: c.buy(3), lambda c: setattr(c.traded[0], "busted", True), lambda c: c.buy(7, busted=True)),
    )
    assert seen == ["bought 3", 5, 2, 2]


def test_more_fills_at_once_than_the_exchange_lists_come_from_the_history() -> None:
    seen: list[int] = []

    class Watcher(Strategy):
        def on_fill(self, fill: Fill) -> None:
            seen.append(fill.volume)

    lots = list(range(1, ACCOUNT_FILLS_MAX + 50))
    run(Watcher, Client(lambda c: [c.buy(one) for one in lots], lambda _: None))
    assert seen == lots


class Bidder(Strategy):
    def on_start(self) -> None:
        for price in (5, 10):
            self.submit(NAME, "BUY", "OPEN", 1, price)


def test_the_last_cancels_wait_for_a_new_leader(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(live, "RETRY_S", 0)
    client = Client()
    client.failures = [errors.Unavailable("no leader"), errors.RateLimited("too many requests")]
    run(Bidder, client)
    assert (client.failures, client.resting) == ([], {})


def test_an_order_that_cannot_be_cancelled_at_the_end_is_named(capsys: pytest.CaptureFixture[str]) -> None:
    client = Client()
    client.failures = [errors.Rejected("the auction takes no cancels")]
    run(Bidder, client)
    (left,) = client.resting
    assert f"order {left} is still live: the auction takes no cancels" in capsys.readouterr().out


def test_on_start_can_cancel_the_orders_of_an_earlier_run() -> None:
    class Tidy(Strategy):
        def on_start(self) -> None:
            self.cancel_all()

    client: Any = Client()
    old = client.submit(Body(volume=1, price=5, client_order_id="", direction="BUY", offset="OPEN"))
    client.order = lambda _: Body(**vars(old) | {"status": "Cancelled", "alive": False})
    run(Tidy, client)
    assert client.resting == {}


@pytest.mark.parametrize(("handler", "steps_left"), [(lambda *_: None, 1), (signal.SIG_IGN, 0)], ids=["plain", "nohup"])
def test_closing_the_terminal_ends_the_run_unless_it_is_under_nohup(handler: Any, steps_left: int) -> None:
    client = Client(lambda _: [signal.raise_signal(signal.SIGHUP) for _ in range(2)], lambda _: None)
    before = signal.signal(signal.SIGHUP, handler)
    try:
        run(Bidder, client)
    finally:
        signal.signal(signal.SIGHUP, before)
    assert (len(client.script), client.resting) == (steps_left, {})


def failing(error: Exception) -> Callable[..., None]:
    def call(*_: object) -> None:
        raise error

    return call


def test_the_last_cancels_go_on_although_the_terminal_is_gone(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(live, "RETRY_S", 0)
    client = Client()
    client.failures = [errors.RateLimited("too many requests")]
    with redirect_stdout(Body(write=failing(OSError(errno.EIO, "Input/output error")))):
        run(Bidder, client)
    assert client.resting == {}


@pytest.mark.parametrize("end", ["Ctrl-C", "the recording's end", "none"])
def test_a_closed_pipe_ends_a_run_only_if_it_is_not_stopping_yet(end: str) -> None:
    class Flat(Strategy):
        def on_tick(self, tick: Tick) -> None:
            self.log("tick")

        def on_stop(self) -> None:
            self.log("closing")
            self.submit(NAME, "SELL", "CLOSE", 2, 5)

    steps = {"Ctrl-C": [lambda _: signal.raise_signal(signal.SIGINT)], "none": [id]}
    client: Any = Client(*steps.get(end, ()))
    client.cancel = lambda *_: None
    ending = pytest.raises(BrokenPipeError) if end == "none" else nullcontext()
    with redirect_stdout(Body(write=failing(BrokenPipeError(errno.EPIPE, "Broken pipe")))), ending:
        run(Flat, client)
    assert len(client.resting) == (end != "none")


def test_a_closed_pipe_does_not_interrupt_the_last_cancels() -> None:
    client = Client(failing(ZeroDivisionError()))
    client.failures = [errors.Rejected("the auction takes no cancels")]
    with redirect_stdout(Body(write=failing(BrokenPipeError()))), pytest.raises(ZeroDivisionError):
        run(Bidder, client)
    assert len(client.resting) == 1


def test_a_closed_account_ends_the_run() -> None:
    client: Any = Client()
    client.submit = failing(errors.Rejected("account A1 is closed", code=errors.ACCOUNT_CLOSED))
    with pytest.raises(StrategyError, match="A1 is closed; start again"):
        run(Bidder, client)


@pytest.mark.parametrize("lost", ["orders", "entries"])
def test_a_restored_exchange_ends_the_run(lost: str) -> None:
    def restore(client: Any) -> None:
        if lost == "orders":
            client.resting.clear()
            client.order = client.cancel = failing(errors.NotFound("no such order"))
        else:
            client.tick = lambda name: Body(**vars(Client.tick(client, name)) | {"log_index": 1})

    with pytest.raises(StrategyError, match="restored from a backup"):
        run(Bidder, Client(restore))


@pytest.mark.parametrize("uses_code", [False, True])
@pytest.mark.parametrize("options", [{}, {"roll": False}])
def test_a_product_rolls_unless_the_user_forbids_it(uses_code, options):
    later, seen = "SHFE.ru2109", []

    class Months(Client):
        main, leader_url, _http = NAME, "", Body(get=lambda _: Body(is_success=False, status_code=404))

        def instrument(self, name):
            return super().instrument(self.main if name.endswith("ru") else name)

        def tick(self, name):
            return Body(**vars(super().tick(name)) | {"time_ns": self.index * live.MINUTE_NS})

    class Watcher(Strategy):
        def on_tick(self, tick):
            self.position("ru" if uses_code else tick.instrument_id)
            seen.append(tick.instrument_id)

    client: Any = Months(id, lambda c: setattr(c, "main", later), id)
    live.run(Watcher, client, instruments=["ru"], step=1, **options)
    assert seen == ([NAME] * 3 if options else [NAME, later, later])


class Stopped(Strategy):
    def on_start(self):
        self.submit_stop(NAME, "SELL", "CLOSE", 2, 10**12)


def test_a_stop_triggers_while_the_output_is_blocked():
    has_ordered = threading.Event()
    written = []

    class Chatty(Stopped):
        def on_start(self):
            self.log("first")
            self.log("second")
            super().on_start()

    class Watched(Client):
        def submit(self, new):
            has_ordered.set()
            return super().submit(new)

    def write(text):
        assert has_ordered.wait(60), "the strategy waited for its output"
        written.append(text)

    with redirect_stdout(Body(write=write, flush=lambda: None)):
        run(Chatty, Watched(id))
    assert [line.split()[-1] for line in "".join(written).splitlines()] == ["first", "second"]


def test_a_stop_loss_survives_a_rejection_and_tries_again_a_minute_later():
    minutes = []

    class Closed(Client):
        def submit(self, new):
            minutes.append(self.index // live.MINUTE_NS)
            raise errors.Rejected("the market is closed")

    run(Stopped, Closed(id, id, lambda c: setattr(c, "index", 15 * live.MINUTE_NS)))
    assert minutes == [0, 15]


def test_a_stop_keeps_to_the_limit_for_orders_without_a_price():
    class Limited(Client):
        def instrument(self, name):
            return Body(**vars(super().instrument(name)), market_volume_max=1)

    lots = []
    run(Stopped, Limited(id, lambda c: lots.append(c.resting["O0"].volume)))
    assert lots == [1]


@pytest.mark.parametrize("callback", ["on_bar", "on_all_bars"])
def test_the_history_ends_with_the_bar_that_is_being_delivered(callback):
    starts, seen = [], []

    class Settled(Client):
        def klines(self, *_, start_ns=None, end_ns=99, **__):
            columns = ["timestamp", "open", "high", "low", "close", "volume", "turnover", "open_interest"]
            rows = [[one] * 9 for one in starts if (start_ns or 0) <= one <= end_ns]
            return Body(columns=[*columns, "log_index"], rows=rows)

    reader = type("Reader", (Strategy,), {callback: lambda s, _: seen.append(s.history(NAME, 9)[-1].start_ns)})
    run(reader, Settled(lambda _: starts.extend((1, 2))))
    assert seen == [1, 2]
