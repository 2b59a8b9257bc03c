"""Runs a strategy on a cluster.

A socket in a background thread delivers the ticks, and says when the account has changed. Orders and fills are then
read through REST, so nothing is missed while the socket looks for a new leader.
"""

from __future__ import annotations

import signal
import threading
import time
from collections import defaultdict, deque
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, contextmanager, suppress
from functools import partial
from typing import Any, Final, TypeVar

import msgspec
from msgspec import UNSET

from qaexchange import errors, models
from qaexchange.random_pool import random_id
from qaexchange.requests import NewOrder
from qaexchange.strategy import loading, own_account, retries, takeover
from qaexchange.strategy.account_reader import AccountReader
from qaexchange.strategy.base import Strategy
from qaexchange.strategy.bookmarks import Bookmark
from qaexchange.strategy.conflicts import Conflicts
from qaexchange.strategy.due_bars import DueBars, Row, period_end_ns
from qaexchange.strategy.holdings import Holdings
from qaexchange.strategy.host import NEVER, Change, Request, Roll, Watch
from qaexchange.strategy.instrument_edits import InstrumentEdits
from qaexchange.strategy.listener import Listener
from qaexchange.strategy.live_records import record_of, strategy_tick
from qaexchange.strategy.main_contracts import MainContracts
from qaexchange.strategy.marks import Marks
from qaexchange.strategy.products import Product
from qaexchange.strategy.records import (
    MINUTE_NS,
    Bar,
    Book,
    Contract,
    DayPrices,
    Fill,
    Funds,
    Order,
    StrategyError,
)
from qaexchange.strategy.roll_prices import LiveHistory, read_prices
from qaexchange.strategy.run_log import RunLog, log_wait
from qaexchange.strategy.stop_file import StopFile
from qaexchange.strategy.stop_guard import StopGuard
from qaexchange.strategy.stop_keeper import StopKeeper
from qaexchange.strategy.stop_owner import StopOwner
from qaexchange.strategy.synced_files import SyncedFiles
from qaexchange.strategy.terms import CurrentTerms
from qaexchange.strategy.trader import Trader, checked_period
from qaexchange.sync_client import SyncClient

T = TypeVar("T")

NAME_LENGTH_MAX: Final = 64
RETRY_S: Final = 1.0
HISTORY_TIMEOUT_S: Final = 120.0  # a busy node answers queries of the history last
ROLL_CHECK_S: Final = 10.0  # an expired main contract sends no tick that would prompt a check
EXIT_WAIT_S: Final = 5.0  # for a query, after Ctrl-C
ON_STOP_WAIT_S: Final = 30.0  # the same in `on_stop`, which may need the answer to close a position
PLAYED_OPEN_NS: Final = 1_000_000  # a recorded bar's open trades this long after its start
RESTORED: Final = "The exchange may have been restored from a backup; check your positions and start again"
DENIED: Final = "access denied: this run's stops have ended, and its orders may be live. Check orders and positions"


def run(
    strategy: loading.Source,
    client: SyncClient,
    account_id: str = "",
    *,
    parameters: Mapping[str, Any] | None = None,
    instruments: Sequence[str] = (),
    step: float = 0.0,
    roll: bool = True,
    adjust: str | None = None,
    period: str | None = None,
    name: str = "",
) -> None:
    """Run a strategy with a logged-in client until Ctrl-C, and then cancel its live orders. Positions stay, and
    the strategy's next run restores their closing stops.

    `strategy` is a class or its file. The run needs an account of its own. `account_id` is its id or name, and
    defaults to the user's only account, or else to the one that is called `name`. If neither argument names the
    account, lots that were opened there by hand keep the run from starting, unless it has saved stops.
    With `step`, an administrator advances a paused recording by that many seconds whenever the strategy is done, to its
    end. Without `roll`, a product stays in the month that holds its lots, or else in the main contract at the start.
    `adjust` is "difference" or "ratio", and removes the gaps at rolls from the prices that a vn.py template sees.
    `period`, such as "1d", is the length of the bars. A vn.py template then gets the exchange's bars instead of ticks.
    A run keeps its stops, orders and a template's variables when its parameters or instruments change. A `name` keeps
    apart several runs of one class whose instruments overlap.
    Raises StrategyError, ClientError, or whatever the strategy raises.
    """
    if not (isinstance(name, str) and name.isprintable() and len(name) <= NAME_LENGTH_MAX):
        raise StrategyError(f"name is {name!r:.100}; it must be text of up to {NAME_LENGTH_MAX} printable characters")
    kind = loading.load(strategy)
    values = loading.parameters(kind, parameters or {})
    if period is not None:
        checked_period(period)
        if issubclass(kind, Strategy):
            values["period"] = period
    created = loading.create(kind, values, instruments, period or "", adjust)
    log = RunLog()
    try:
        accounts = client.accounts()  # not repeated, because the address may be wrong
        account = own_account.choose(accounts, account_id, name)
        host = Live(created, client, account.account_id, roll=roll, kind=kind, parameters=values, name=name, log=log)
        if not account_id and len(accounts) > 1:
            host.check_other_accounts(accounts)
        host.run(step, is_account_chosen=bool(account_id) or bool(name and name == account.account_name))
    except (errors.Unauthenticated, errors.Forbidden):
        log_wait(DENIED)
        raise
    finally:
        log.flush()


def _may_be_new_day(old: models.Tick, new: models.Tick) -> bool:
    """Return True if the daily statistics have started again. A tick does not name its trading day."""
    return new.volume < old.volume or new.pre_close != old.pre_close or new.pre_open_interest != old.pre_open_interest


def _named_contract(name: str, found: models.Instrument) -> Contract:
    """Raise NotFound for the short name of an ended contract, as an order does. The run would wait for ever."""
    if name.casefold() != found.instrument_id.casefold() and found.status in ("expired", "delisted"):
        problem = f"{name!r} is {found.status}; name a listed contract or a product"
        raise errors.NotFound(problem, code=1007, name="INSTRUMENT_NOT_FOUND")
    return record_of(Contract, found)


def _bars(instrument_id: str, rows: Sequence[Row]) -> list[Bar]:
    traded = (row for row in rows if row["volume"])
    return [record_of(Bar, row | {"instrument_id": instrument_id, "start_ns": row["timestamp"]}) for row in traded]


class _Interrupted(BaseException):
    """The user has ended the run while it waited for a query."""


class Live:
    """The host of a strategy on a cluster. It implements `LiveHost`."""

    def __init__(
        self,
        strategy: Strategy,
        client: SyncClient,
        account_id: str,
        *,
        roll: bool = True,
        kind: type = Strategy,
        parameters: Mapping[str, Any] | None = None,
        name: str = "",
        log: RunLog | None = None,
    ) -> None:
        self._log = log or RunLog()
        self._client, self.account_id = client, account_id
        self._patient = client.with_options(timeout_s=HISTORY_TIMEOUT_S)
        self._mains = MainContracts(client, account_id, self._ask, self.now_ns, follows_rolls=roll)
        self._rolls_checked = (0, 0.0)  # the market's minute, and the real time in units of ROLL_CHECK_S
        names = strategy.instruments
        if not names and (playback := self._ask(client.playback)).state in ("playing", "paused"):
            names = playback.instruments
        if not names:
            raise StrategyError("name a contract with --trade, or in the strategy's `instruments`")
        contracts = {name: _named_contract(name, self._ask(client.instrument, name)) for name in names}
        self._trader = Trader(strategy, self, contracts)
        self._terms = CurrentTerms(self._trader, client, self._dry_run)
        months = [name for name, watch in self._trader.watches.items() if watch.named]
        self.marks = Marks(kind.__name__, parameters or {}, [*months, *self._trader.products], name)
        self._is_template = not issubclass(kind, Strategy)
        self.reader = self._account_reader(account_id)
        self.exchange_id = self._exchange_id()
        self.files = SyncedFiles(log_wait)
        self._class_name = kind.__name__
        self._file = self._stop_file(account_id)
        self.stops = StopKeeper(self, self._trader, self._file)
        self.inherited: list[Order] = []
        self._trader.before_stops = self.stops.trim
        self._trader.rolling.is_own_order = self.reader.is_own_order
        self._trader.print_line = self._log.print_line
        self._trader.due_bars = partial(self._due_bars, for_all_bars=False)
        self._trader.due_all_bars = partial(self._due_bars, for_all_bars=True)
        self._due = DueBars(self._trader, client, self._ask, self._ticks_since)
        self._conflicts = Conflicts(self._trader, self.marks.run, self.reader.mark_of)
        self._sharing = own_account.SharingWarning(self, self._trader, client)
        self._delivered_ticks: dict[str, models.Tick] = {}
        self._previous_ticks: dict[str, models.Tick] = {}
        self.has_held_bars = False
        self._requests: deque[Request] = deque()
        self._own: set[Order] = set()  # the live orders of this run
        self._stopping = False
        self._exit_wait_s = EXIT_WAIT_S
        self._now_ns = 0
        self._seen = defaultdict[str, tuple[int, int]](lambda: (-1, 0))  # the log index and time of the newest tick
        self._open_until_ns = defaultdict[str, int](int)
        self._guard = StopGuard(
            self._trader,
            self._seen,
            read_tick=self._tick,
            is_open=self._is_open,
            refresh=self._refresh,
            execute=self._execute,
        )

    def _exchange_id(self) -> str:
        """Identify the exchange by the real time of the user's registration. Addresses change, and ids repeat."""
        return f"{self._ask(self._client.me).created_at_ns:x}"

    def _account_reader(self, account_id: str) -> AccountReader:
        query = partial(self._query, guard=None)
        return AccountReader(self._client, self._patient, account_id, self.marks, self._ask, query)

    def _stop_file(self, account_id: str) -> StopFile:
        prefix = f"{self._class_name}-{account_id}-{self.exchange_id}"
        return StopFile(prefix, self.marks, self._trader.log, self.files)

    def check_other_accounts(self, accounts: Sequence[models.Account]) -> None:
        """Raise StrategyError if the run's name has chosen its account, but it has left something in another one."""
        is_first_start = not self._file.exists()
        for account in accounts:
            if account.account_id == self.account_id:
                continue
            file = self._stop_file(account.account_id)
            if path := file.unfinished(or_unnamed=is_first_start):
                raise StrategyError(
                    f"{own_account.choices(accounts)}. This run has saved stops, orders or lots in "
                    f"{account.account_id}; if those are gone, delete {path}"
                )
            is_suspect = is_first_start or file.exists()
            strategies = {self.marks.strategy}
            if is_suspect:
                strategies |= {file.read().former_mark or self.marks.unnamed, self.marks.by_parameters()}
            if left := self._left_on_exchange(account.account_id, strategies, or_untraced=is_suspect):
                raise StrategyError(f"{own_account.choices(accounts)}. This run {left} in {account.account_id}")
        self._log.print_line(f"trading in the account {self.marks.name} ({self.account_id})")

    def _left_on_exchange(self, account_id: str, strategies: set[str], *, or_untraced: bool) -> str:
        """Describe what the run has in an account. Only a template saves its lots, and a file may be lost."""
        holdings = self._holdings(account_id, self._trader.watches)
        if holdings.has_orders(strategies):
            return "still has live orders"
        return "may still hold lots" if own_account.may_hold_lots(holdings, strategies, or_untraced) else ""

    def _holdings(self, account_id: str, contracts: Iterable[str]) -> Holdings:
        positions = partial(self._ask, self._client.positions, account_id)
        return Holdings(self._account_reader(account_id), positions, contracts)

    def restore_stops(self, owner: StopOwner) -> None:
        self.stops.restore(owner)

    @property
    def has_orders(self) -> bool:
        return bool(self._own or self._requests)

    def owns(self, order: Order) -> bool:
        return order in self._own or order.status == "Pending"

    def run(self, step: float, *, is_account_chosen: bool) -> None:
        trader = self._trader
        with self._file.claimed(), trader.running(), self._stopped_by_signals(), suppress(_Interrupted):
            self._read_file(is_account_chosen=is_account_chosen)
            try:
                self._guard.is_on = not step  # a stepped market waits for the strategy
                self._begin()
                with suppress(_Interrupted):
                    self._step(step) if step else self._listen()
                self._log.is_stopping = True
                self._refresh()
                self._run_on_stop()
                self._execute()
            except BaseException:
                self._log.is_stopping = True
                self.stops.save(after_error=True)
                raise
            finally:
                self._cancel_own()
                self.files.wait()

    def _read_file(self, *, is_account_chosen: bool) -> None:
        """Read the strategy's saved state. Raises StrategyError if it must not start, and then changes nothing."""
        holdings = self._holdings(self.account_id, self._trader.watches)
        edits = InstrumentEdits(self._file, self.marks, partial(self._holdings, self.account_id))
        if not edits.take_over():
            takeover.choose(self._file, self.marks, holdings)
            edits.take_over_unnamed()
        self._file.read()
        edits.fit(self._trader)
        if not is_account_chosen:
            own_account.refuse_manual_lots(self.account_id, holdings, self._file.content)

    def _run_on_stop(self) -> None:
        self._exit_wait_s = ON_STOP_WAIT_S
        try:
            self._trader.strategy.on_stop()
        except _Interrupted:
            log_wait("on_stop did not finish; check your positions")

    def _cancel_own(self) -> None:
        for order in self._own:
            self._cancel(order.order_id)

    def _cancel(self, order_id: str) -> None:
        try:
            self._ask(self._client.cancel, self.account_id, order_id)
        except errors.NotFound:
            pass  # it ended long ago
        except errors.Rejected as error:
            if error.code != errors.ORDER_NOT_CANCELLABLE:
                self._trader.log(f"order {order_id} is still live: {error.message}")

    @contextmanager
    def _stopped_by_signals(self) -> Iterator[None]:
        """Let the first Ctrl-C wait for the requests in flight, whose orders would otherwise be unknown."""

        def stop(number: int, _: object) -> None:
            if self._stopping and number in numbers:  # a closed terminal can send SIGHUP twice
                raise KeyboardInterrupt
            self._stopping = True
            self._log.is_stopping = True

        numbers = (signal.SIGINT, signal.SIGTERM) if threading.current_thread() is threading.main_thread() else ()
        before = {number: signal.signal(number, stop) for number in numbers}
        if numbers and hasattr(signal, "SIGHUP") and signal.getsignal(signal.SIGHUP) != signal.SIG_IGN:
            before[signal.SIGHUP] = signal.signal(signal.SIGHUP, stop)
        try:
            yield
        finally:
            for number, handler in before.items():
                signal.signal(number, handler)

    def _begin(self) -> None:
        for name in self._trader.watches:
            self._tick(name)  # sets the clock
        self.reader.bookmark = Bookmark(self._now_ns)
        if self.marks.copy > 1:
            self._trader.log(
                f"warning: the same strategy is already running in this account, so this run is copy {self.marks.copy}"
                ", with its own orders and stops. To take over the first run's stops, end both and start again"
            )
        earlier = self._read_earlier_run()
        if self._is_template:  # it has forgotten their ids
            self._cancel_earlier(earlier)
        while self._new_trades(complete=False):  # they precede this run
            pass
        self.stops.follow_products()
        trader = self._trader
        self._guard.note_ticks()
        self._inherit(earlier)
        if not self._is_template:  # its adapter restores the stops once `pos` is known, and then finds the bars
            self._cancel_earlier(order_id for order_id in earlier if order_id not in trader.placed)
            self.stops.restore()
            self.find_first_bars()
        trader.history_end_ns = self._due.history_end_ns
        trader.start()
        trader.history_end_ns = None
        self.find_first_bars()  # `on_start` may have chosen the period
        self._refresh()
        self._execute()

    def _cancel_earlier(self, order_ids: Iterable[str]) -> None:
        """Cancel orders of an earlier run that this one cannot follow, such as those in a former main contract."""
        for order_id in order_ids:
            self._trader.log(f"cancelling order {order_id} of an earlier run")
            self._cancel(order_id)

    def _read_earlier_run(self) -> list[str]:
        """Return the ids of the strategy's live orders."""
        marks = self.marks
        saved = self._file.content
        marks.inherited_ids.update(saved.inherited_ids)
        if not marks.predecessors:
            marks.former = saved.former_mark or marks.former
        order_ids = self.reader.own_order_ids()
        if marks.predecessors:
            marks.inherited_ids.update(order_ids)
            if marks.former_instruments:
                self._trader.log(f"taking over the idle run in {', '.join(marks.former_instruments)}")
            elif marks.name and (order_ids or not saved.is_empty):
                self._trader.log(
                    f"{marks.name} takes over the unnamed run with the same parameters, "
                    "as far as what that run saved still fits the account"
                )
        if self._file.unnamed_is_running:
            self._trader.log(
                "warning: the same strategy is running without a name, and keeps its lots and stops. "
                "To take them over, end both runs and start again with a new --name"
            )
        return order_ids

    def _inherit(self, order_ids: list[str]) -> None:
        """Adopt the live orders in the watched contracts, and own those of the strategy's earlier runs."""
        trader = self._trader
        trader.adopt(self._orders())
        self.inherited = [trader.placed[order_id] for order_id in order_ids if order_id in trader.placed]
        self._own.update(self.inherited)
        trader.submitted.update(self.inherited)

    def find_first_bars(self) -> None:
        trader, due = self._trader, self._due
        for watch in trader.watches.values():
            if trader.takes_bars:
                watch.bar_start_ns = due.first_start_ns(watch, for_all_bars=False)
            if trader.takes_all_bars:
                watch.all_start_ns = due.first_start_ns(watch, for_all_bars=True)

    def _step(self, seconds: float) -> None:
        step = self._client.step_playback
        while not self._stopping and self._ask(step, seconds, request_id=random_id()).state == "paused":
            self._advance([self._tick(name) for name in self._followed()], True)

    def _listen(self) -> None:
        watches = self._trader.watches
        while not self._stopping:
            known = len(watches)
            with Listener(self._client, self._followed(), self._guard.skipped.append).running() as listener:
                while not self._stopping and len(watches) == known:
                    self._advance(*listener.wait())

    def _followed(self) -> list[str]:
        trader = self._trader
        mains = [product.main for product in trader.products.values()]
        return sorted(name for name, watch in trader.watches.items() if watch.key or watch.position or watch in mains)

    def _advance(self, ticks: Sequence[models.Tick], account_changed: bool) -> None:
        self._guard.note_ticks()
        for tick in ticks:
            index, time_ns = self._seen[tick.instrument_id]
            if tick.log_index < index and tick.time_ns > time_ns:
                raise StrategyError(f"the log went back to entry {tick.log_index}. {RESTORED}")
        self._now_ns = max([self._now_ns, *(tick.time_ns for tick in ticks)])
        self._guard.mark_overdue()
        if account_changed:
            self._refresh()
        self._terms.renew_if_due()
        if self._roll(ticks):
            ticks = self._renewed(ticks)
        if ticks:
            self._guard.fire_overdue(ticks)
        fresh = {}
        self._delivered_ticks.clear()
        for tick in ticks:
            name = tick.instrument_id
            if tick.log_index > self._seen[name][0] and self._is_open(tick):
                self._seen[name] = tick.log_index, tick.time_ns
                fresh[self._trader.watches[name]] = strategy_tick(tick)
                self._delivered_ticks[name] = tick
                if _may_be_new_day(self._previous_ticks.get(name, tick), tick):
                    self._trader.expect_bars()  # a settlement closes bars at any time
                self._previous_ticks[name] = tick
        self.has_held_bars = False
        self._trader.ticks(fresh)
        for watch in fresh:
            if watch.triggers and not watch.key and watch.tick.volume:  # the strategy gets no ticks of this month
                self._trader.fire_stops(watch)
        if self.has_held_bars:
            self._trader.expect_bars()
        self._guard.deliver_postponed()
        self._execute()

    def _renewed(self, ticks: Sequence[models.Tick]) -> list[models.Tick]:
        """Return the current ticks of all followed contracts, and skip the older ones."""
        current = {name: self._tick(name) for name in self._followed()}
        older = (tick for tick in ticks if tick.log_index < current.get(tick.instrument_id, tick).log_index)
        self._guard.skipped.extend(older)
        self._guard.mark_overdue()
        return list(current.values())

    def _roll(self, ticks: Sequence[models.Tick]) -> bool:
        """Look for new main contracts now and then. Return True if there was one. `ticks` wait for the result."""
        checked, self._rolls_checked = (
            self._rolls_checked,
            (self._now_ns // MINUTE_NS, time.monotonic() // ROLL_CHECK_S),
        )
        if checked == self._rolls_checked or not self._mains.may_have_changed(self._trader.products.values()):
            return False
        products = self._trader.products
        rolls = {key: self.rolls(key) for key in products}
        self._price_rolls(rolls, ticks)
        with self.unguarded():
            has_rolled = self._trader.roll(rolls)
        for product in products.values():
            product.forget_provisional_prices()
        if has_rolled:
            self._refresh()  # the account may hold the new contract already
        return has_rolled

    def _price_rolls(self, rolls: Mapping[str, list[Roll]], ticks: Sequence[models.Tick]) -> None:
        """Read the history that the rolls need before they change anything, so that all stops go on working."""
        waiting_ticks = list(ticks)

        def guard() -> None:
            self._guard.skipped.extend(waiting_ticks)
            waiting_ticks.clear()
            self._guard.check()

        history = LiveHistory(partial(self._klines, guard=guard), self.day_prices)
        while unpriced := next(self._unpriced_rolls(rolls), None):  # a fill's callback may place another stop
            product, old, roll = unpriced
            product.known_prices[old, roll] = read_prices(history, old, roll)
            self._guard.mark_overdue()
            self._guard.fire_overdue()

    def _unpriced_rolls(self, rolls: Mapping[str, list[Roll]]) -> Iterator[tuple[Product, str, Roll]]:
        for key, mains in rolls.items():
            product = self._trader.products[key]
            _, main = mains[-1]
            if main != product.main.contract.instrument_id and (product.main.triggers or self._trader.adjusts_prices):
                for old, roll in product.unpriced(mains):
                    yield product, old, roll

    def unguarded(self) -> AbstractContextManager[None]:
        return self._guard.paused()

    def reporting_at_once(self) -> AbstractContextManager[None]:
        return self._guard.reporting_at_once()

    def poll_stops(self) -> None:
        if not self._stopping:
            self._guard.poll()

    def _is_open(self, tick: models.Tick) -> bool:
        name = tick.instrument_id
        if tick.time_ns >= self._open_until_ns[name]:
            calendars = self._ask(self._client.market_session).calendars
            instrument = self._ask(self._client.instrument, name)
            if instrument.phase != "continuous":
                return False
            ends = [one.next_change_ns for one in calendars if one.calendar_id == instrument.calendar]
            self._open_until_ns[name] = (ends[0] or 0) if ends else NEVER
        return True

    def _tick(self, name: str) -> models.Tick:
        tick = self._ask(self._client.tick, name)
        self._now_ns = max(self._now_ns, tick.time_ns)
        return tick

    def _ask(self, call: Callable[..., T], *arguments: Any, **named: Any) -> T:
        """Repeat a query, or a request with an idempotency key, until the cluster answers."""
        return retries.repeat_request(partial(call, *arguments, **named), log_wait, RETRY_S)

    def _query(self, query: Callable[[], T], guard: Callable[[], None] | None) -> T:
        """Repeat a query of the history until it succeeds, and call `guard` while it is late."""
        began_at = time.monotonic()

        def meanwhile() -> None:
            if self._stopping and time.monotonic() >= began_at + self._exit_wait_s:
                log_wait("stopping without the answer to a query, so the strategy may have missed bars")
                raise _Interrupted
            if guard and not self._stopping and self._guard.is_due():
                guard()

        return retries.repeat_query(query, log_wait, meanwhile)

    def _execute(self) -> None:
        while self._requests:
            self.stops.save()  # a request may wait for a long time
            request = self._requests.popleft()
            order = request.order
            self._terms.fit(request)
            try:
                self._request(request)
            except (errors.Rejected, errors.BadRequest, errors.NotFound) as error:
                if error.code == errors.ACCOUNT_CLOSED:  # a contest's new round does that
                    raise StrategyError(f"{error.message}; start again in another account") from None
                if self._terms.renew_after(error, request):
                    self._requests.appendleft(request)
                    continue
                if error.code not in (errors.ORDER_NOT_CANCELLABLE, errors.ORDER_NOT_MODIFIABLE):
                    self._trader.log(f"rejected: {error.message}")
                if request.new is not None:
                    self._trader.reject(order, error.message)
                continue
            tick = self._tick(order.instrument_id)  # the strategy's own orders cause no tick
            self._guard.mark_overdue()
            self._trader.watches[order.instrument_id].tick = strategy_tick(tick)
            self._seen[order.instrument_id] = tick.log_index, tick.time_ns
            self._refresh()
        self.stops.save()

    def _dry_run(self, new: NewOrder) -> object:
        return self._ask(self._client.dry_run, msgspec.structs.replace(new, account_id=self.account_id))

    def _request(self, request: Request) -> None:
        order, new, price, volume, *_ = msgspec.structs.astuple(request)
        client, account_id = self._client, self.account_id
        if new is not None:
            key = self.marks.next_id(for_target=order is self._trader.watches[order.instrument_id].rolling_order)
            new = msgspec.structs.replace(new, account_id=account_id, client_order_id=key)
            order.order_id = self._ask(client.submit, new).order_id
            self._trader.placed[order.order_id] = order
            self._own.add(order)
        elif order.alive and price is None and volume is None:
            self._ask(client.cancel, account_id, order.order_id, request_id=random_id())
        elif order.alive:
            changes = (UNSET if price is None else price), (UNSET if volume is None else volume)
            self._ask(client.modify, models.Modify(account_id, order.order_id, *changes, random_id()))

    def _refresh(self) -> None:
        """Read the orders, and then the fills, so that no order is reported as filled before its fills."""
        self._guard.deliver_postponed()
        trader, changes = self._trader, self._orders()
        trades = self._new_trades(complete=True)
        fills = [record_of(Fill, one) for one in trades if one.instrument_id in trader.watches and not one.busted]
        trader.rolling.lots_after = self.stops.count(trade for trade in trades if not trade.busted)
        trader.report(fills, changes)
        self.stops.save()

    def _orders(self) -> list[Change]:
        """Return the state of the orders that are live, or were at the last call."""
        trader, client = self._trader, self._client
        rows = {one.order_id: one for one in self.reader.live_orders()}
        try:
            rows |= {name: self._ask(client.order, name) for name in trader.placed.keys() - rows.keys()}
        except errors.NotFound as error:
            raise StrategyError(f"{error.message}. {RESTORED}") from None
        changes = []
        for name, row in sorted(rows.items()):
            if row.instrument_id in trader.watches:
                if name not in trader.placed:
                    self._sharing.check_order(row)
                price = None if row.price is None else float(row.price)
                order = trader.placed.get(name) or Order(row.instrument_id, row.direction, row.offset, 0, price, name)
                changes.append(Change(order, row.status, row.volume, row.filled_volume, price, row.cancel_reason or ""))
                if not row.alive:
                    self._own.discard(order)
        return changes

    def _new_trades(self, *, complete: bool) -> list[models.Trade]:
        """Return the new trades. If there are none, adopt the exchange's positions, which a bust may have changed."""
        positions = self._ask(self._client.positions, self.account_id)
        trades = self.reader.new_trades(complete=complete)
        if not trades:
            self.stops.set_positions(positions)
            held = {one.instrument_id: one.volume_long - one.volume_short for one in positions}
            for name, watch in self._trader.watches.items():
                watch.position = held.get(name, 0)
            self._sharing.check_lots(positions)
        if complete:  # the first call returns the trades from before this run
            self._sharing.check_trades(trades)
        self._conflicts.check(trades)
        return trades

    # The trader's side

    def send(self, request: Request) -> None:
        self._requests.append(request)

    def now_ns(self) -> int:
        return self._now_ns

    def quote(self, watch: Watch, buying: bool) -> float | None:
        return watch.tick.ask_price if buying else watch.tick.bid_price

    def rolls(self, product: str) -> list[Roll]:
        return self._mains.rolls(product)

    def contract(self, instrument_id: str) -> Contract:
        return record_of(Contract, self._ask(self._client.instrument, instrument_id))

    def day_prices(self, instrument_id: str) -> DayPrices:
        return record_of(DayPrices, self._ask(self._client.instrument, instrument_id))

    def funds(self) -> Funds:
        return record_of(Funds, self._ask(self._client.account, self.account_id))

    def book(self, instrument_id: str, depth: int) -> Book:
        book = self._ask(self._client.orderbook, instrument_id, depth=depth)
        self._guard.mark_overdue()
        return Book(*([(float(level.price), level.volume) for level in side] for side in (book.bids, book.asks)))

    def lots(self, instrument_id: str, long: bool) -> tuple[int, int]:
        for one in self._ask(self._client.positions, self.account_id):
            if one.instrument_id == instrument_id:
                if long:
                    return one.volume_long_his, one.volume_long_today
                return one.volume_short_his, one.volume_short_today
        return 0, 0

    def bars(self, instrument_id: str, period: str, count: int, start_ns: int | None = None) -> list[Bar]:
        if start_ns is None and period == self._trader.strategy.period:
            for bar in self._trader.delivering:  # a later bar may have finished already
                if bar.instrument_id == instrument_id:
                    return self.bars_before(instrument_id, period, count, bar.start_ns + 1)
        bars = self._klines(instrument_id, period=period, start_ns=start_ns, limit=count)
        self._guard.mark_overdue()
        return bars

    def bars_before(self, instrument_id: str, period: str, count: int, end_ns: int) -> list[Bar]:
        return self._klines(instrument_id, period=period, end_ns=end_ns - 1, limit=count)

    def _klines(self, instrument_id: str, *, guard: Callable[[], None] | None = None, **query: Any) -> list[Bar]:
        rows = self._rows(partial(self._patient.klines, instrument_id, **query), guard or self._guard.check_in_callback)
        return _bars(instrument_id, rows)

    def _due_bars(self, instrument_id: str, period: Any, count: int, start_ns: int, *, for_all_bars: bool) -> list[Bar]:
        """Return the bars that trading has followed. The others wait, because a restart would find them still due."""
        query = partial(self._patient.klines, instrument_id, period=period, start_ns=start_ns, limit=count)
        rows = self._rows(query, self._guard.check)
        if not rows:
            return []
        ticks = self._delivered_ticks
        time_ns, log_index = max(map(self._last_activity, ticks.values() if for_all_bars else [ticks[instrument_id]]))
        while rows and rows[-1]["log_index"] >= log_index:
            if period != "1d" and period_end_ns(rows[-1]["timestamp"], period) <= time_ns:
                break
            rows.pop()
            self.has_held_bars = True
        return _bars(instrument_id, rows)

    def _last_activity(self, tick: models.Tick) -> tuple[int, int]:
        """Return the time and log index of a tick, or of the last trade if the book is empty. A new socket repeats such
        a tick with the current time.
        """
        if not (tick.bid_volume or tick.ask_volume):
            for trade in self._ask(self._client.market_trades, tick.instrument_id, limit=1):
                return trade.trade_time_ns, trade.log_index
        return tick.time_ns, tick.log_index

    def _ticks_since(self, instrument_id: str, start_ns: int) -> list[Row]:
        query = partial(self._patient.tick_history, instrument_id, start_ns=start_ns)
        return self._rows(query, self._guard.check_in_callback)

    def _rows(self, query: Callable[[], models.QueryResult], guard: Callable[[], None]) -> list[Row]:
        answer = self._query(query, guard)
        return [dict(zip(answer.columns, values, strict=True)) for values in answer.rows]

    def plays_bars(self, instrument_id: str) -> bool:
        """Return True if a contract plays recorded bars. A node knows only snapshots, so the trades' times decide."""
        playback = self._ask(self._client.playback)
        if not playback.recorded_time or instrument_id not in playback.instruments:
            return False
        trades = self._ask(self._client.market_trades, instrument_id, limit=100)
        return any(trade.trade_time_ns % MINUTE_NS == PLAYED_OPEN_NS for trade in trades)
