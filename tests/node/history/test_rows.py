"""History rows checked against the events, the machine's state and a replay."""

from __future__ import annotations

from collections import Counter, defaultdict
from dataclasses import replace
from hashlib import blake2b
from typing import Any

import msgspec
import pytest

from node.exchange import codec, commands, events
from node.exchange.levels.rules import LEVELS, NEWEST
from node.exchange.machine import Machine
from node.exchange.types import OrderState, Phase
from node.history.row_writer import Stored
from node.history.rows import Recorder
from node.views.candles import Candles
from node.views.quotes import DEPTH, Quotes, top_of
from storage import history, keys
from storage.history import CORRECTIONS
from storage.schema import Access, Table
from tests.node.exchange.driver import BUY, CLOSE, CLOSETODAY, MONDAY_NS, OPEN, SELL, YUAN, Driver, copper
from tests.node.exchange.stream import Entries, Stream
from tests.node.exchange.trading_day.test_calendar import SHFE_DAY, local

BY_NUMBER = {table.number: table for table in history.TABLES}


class Recording:
    """A machine and its recorder, wired as in a node, with all rows so far."""

    def __init__(self) -> None:
        self.machine = Machine()
        self.recorder = Recorder(Candles())
        self.quotes = Quotes()
        self.rows: list[Stored] = []
        self.events: list[tuple[int, int, events.Event]] = []  # (index, time, event)

    def apply(self, index: int, time_ns: int, raws: list[bytes]) -> list[Stored]:
        results = self.machine.apply(index, time_ns, raws)
        self.events += [(index, time_ns, event) for happened in results for event in happened]
        quotes = self.quotes.observe(self.machine, time_ns, results)
        rows = self.recorder.observe(index, time_ns, raws, results, quotes)
        self.rows += rows
        return rows

    def of(self, table: Table) -> list[dict[str, Any]]:
        """Return a table's rows as dictionaries, in log order."""
        rows = [
            dict(zip(table.names, row, strict=True))
            for key, value in self.rows
            if key[0] == table.number
            for row in table.decode(value)
        ]
        return sorted(rows, key=lambda row: (row["log_index"], row["seq"]))

    def told(self, kind: type) -> list[Any]:
        return [event for _, _, event in self.events if type(event) is kind]


def recorded(log: Entries) -> Recording:
    recording = Recording()
    for entry in log:
        recording.apply(*entry)
    return recording


@pytest.fixture(scope="module", params=[2, *(pytest.param(seed, marks=pytest.mark.integration) for seed in (4, 5))])
def log(request: pytest.FixtureRequest) -> Entries:
    stream = Stream(request.param, wild=0.05, after=None)
    stream.run(2_000)
    stream.settle_a_day()
    stream.run(1_000)
    assert not stream.machine.rules.has_market, "these tests need two users in every trade; choose another seed"
    return stream.log


@pytest.fixture(scope="module")
def recording(log: Entries) -> Recording:
    return recorded(log)


def digest(rows: list[Stored]) -> bytes:
    hashed = blake2b()
    for key, value in rows:
        hashed.update(len(key).to_bytes(4) + key + len(value).to_bytes(4) + value)
    return hashed.digest()


@pytest.mark.integration
def test_a_replay_of_the_log_gives_the_same_rows(log: Entries, recording: Recording) -> None:
    assert digest(recorded(log).rows) == digest(recording.rows)


def test_keys_are_unique_and_match_their_rows(recording: Recording) -> None:
    assert len({key for key, _ in recording.rows}) == len(recording.rows)
    numbers = []
    for key, value in recording.rows:
        table = BY_NUMBER[key[0]]
        rows = [dict(zip(table.names, row, strict=True)) for row in table.decode(value)]
        assert keys.tail_of(key) == (rows[0]["log_index"], rows[0]["seq"])
        for row in rows:
            assert key.startswith(table.prefix(row["trading_day"], *(row[name] for name in table.key)))
            numbers.append((row["log_index"], row["seq"]))
    counts = Counter(index for index, _ in numbers)
    assert sorted(numbers) == [(index, seq) for index, count in sorted(counts.items()) for seq in range(count)]


@pytest.mark.integration
def test_a_node_that_starts_from_a_snapshot_writes_the_same_rows_from_there_on(
    log: Entries, recording: Recording
) -> None:
    for cut in (len(log) // 3, len(log) * 2 // 3):
        first = recorded(log[:cut])
        again = Recording()
        again.machine = Machine.restore(list(first.machine.snapshot()))
        again.recorder.candles.restore(first.recorder.candles.held(), first.recorder.candles.opened_ns)
        again.recorder.begin(again.machine)
        again.quotes.restore(first.quotes.held())
        again.quotes.begin(again.machine)
        for entry in log[cut:]:
            again.apply(*entry)
        assert digest(first.rows + again.rows) == digest(recording.rows)


@pytest.mark.integration
def test_replaying_without_writing_does_not_change_later_rows(log: Entries, recording: Recording) -> None:
    cut = len(log) // 2
    machine, recorder, quotes = Machine(), Recorder(Candles()), Quotes()
    rows: list[Stored] = []
    for number, (index, time_ns, raws) in enumerate(log):
        results = machine.apply(index, time_ns, raws)
        observed = recorder.observe(
            index, time_ns, raws, results, quotes.observe(machine, time_ns, results), writing=number >= cut
        )
        assert number >= cut or not observed
        rows += observed
    index = log[cut][0]
    assert rows == [row for row in recording.rows if keys.tail_of(row[0])[0] >= index]


def test_every_order_ends_in_the_state_that_the_machine_has(recording: Recording) -> None:
    last: dict[int, dict[str, Any]] = {}
    states = [row for row in recording.of(history.ORDERS) + recording.of(history.FILLS) if row["order_id"] is not None]
    for row in sorted(states, key=lambda row: (row["log_index"], row["seq"])):
        last[row["order_id"]] = row
    assert recording.machine.orders
    for order_id, order in recording.machine.orders.items():
        row = last[order_id]
        assert row["state"] == order.state
        assert (row["volume_left"], row["order_volume"]) == (order.left, order.volume)
        assert (row["account_id"], row["instrument_id"]) == (order.account.account_id, order.instrument.instrument_id)
        assert (row["direction"], row["offset"], row["source"]) == (order.direction, order.offset, order.source)
        if order.price_type == 0:
            assert row["order_price"] == order.price_ticks * order.instrument.terms.tick_units
    alive = {row["order_id"] for row in last.values() if row["state"] <= OrderState.PARTIALLY_FILLED}
    assert alive == {order_id for order_id, order in recording.machine.orders.items() if order.alive}


def test_trades_and_fills_carry_the_money_of_their_events(recording: Recording) -> None:
    told = recording.told(events.TradeExecuted)
    trades, fills = recording.of(history.TRADES), recording.of(history.FILLS)
    assert len(told) == len(trades) > 0
    fills = [fill for fill in fills if fill["order_id"] is not None]  # an expiry has no order
    assert len(fills) == 2 * len(told)
    terms = {i.instrument_id: i.terms for i in recording.machine.instruments.values()}
    for event, trade in zip(told, trades, strict=True):
        assert trade["turnover"] == trade["price"] * trade["volume"] * terms[event.instrument_id].volume_multiple
        assert (trade["trade_id"], trade["volume"]) == (event.trade_id, event.volume)
    fees: Counter[str] = Counter()
    profits: Counter[str] = Counter()
    for event in told:
        fees[event.buy_account_id] += event.buy_fee_units
        fees[event.sell_account_id] += event.sell_fee_units
        profits[event.buy_account_id] += event.buy_close_profit_units
        profits[event.sell_account_id] += event.sell_close_profit_units
    for account_id in fees:
        own = [fill for fill in fills if fill["account_id"] == account_id]
        assert sum(fill["fee"] for fill in own) == fees[account_id]
        assert sum(fill["close_profit"] for fill in own) == profits[account_id]


def of_positions_that_were_held_overnight(level: int) -> tuple[list[tuple[Any, ...]], list[tuple[Any, ...]]]:
    """Return (profit since the last settlement, profit since opening) for the fills and the settled positions.

    Three lots are bought at 70,000 and settled at 70,200. One is sold at 70,100, one is bought and two are sold at
    70,300, and the last expires at 70,050.
    """
    driver = Driver(copper(expiry_day=20261124), level=level)
    buyer, seller = driver.account(), driver.account()
    driver.begin_day(MONDAY_NS)
    trades = ((3, 7_000, OPEN), (1, 7_010, CLOSE), (1, 7_030, OPEN), (1, 7_030, CLOSE), (1, 7_030, CLOSETODAY))
    for volume, price, offset in trades:
        direction = BUY if offset == OPEN else SELL
        driver.place(seller, -direction, volume, price, offset=offset)
        driver.place(buyer, direction, volume, price, offset=offset)
        if volume == 3:
            driver.settle({"cu2701": 7_020})
    driver.settle({"cu2701": 7_005})
    recording = recorded([(index, time_ns, [raw]) for index, time_ns, raw in driver.log])
    fills, positions = recording.of(history.FILLS), recording.of(history.POSITIONS)
    return (
        [(row["close_profit"], row["close_profit_by_trade"]) for row in fills if row["account_id"] == buyer],
        [(row["position_profit"], row["position_profit_by_trade"]) for row in positions if row["account_id"] == buyer],
    )


def test_profit_counts_from_the_last_settlement_and_from_the_opening() -> None:
    fills, positions = of_positions_that_were_held_overnight(3)
    in_yuan = [(since // YUAN, whole // YUAN) for since, whole in fills]
    assert in_yuan == [(0, 0), (-500, 500), (0, 0), (500, 1_500), (0, 0)]
    assert [(since // YUAN, whole // YUAN) for since, whole in positions] == [(3_000, 3_000), (-750, 250)]


def test_from_level_7_an_expiry_is_a_fill_and_its_profit_counts_once() -> None:
    fills, positions = of_positions_that_were_held_overnight(7)
    assert [(since // YUAN, whole // YUAN) for since, whole in fills[5:]] == [(-750, 250)]
    assert [(since // YUAN, whole // YUAN) for since, whole in positions] == [(3_000, 3_000), (0, 0)]


def test_before_level_3_profit_counts_from_the_last_settlement_alone() -> None:
    fills, positions = of_positions_that_were_held_overnight(2)
    assert [since // YUAN for since, _ in fills] == [0, -500, 0, 500, 0]
    assert {whole for _, whole in (*fills, *positions)} == {None}


def test_open_interest_follows_the_machine(recording: Recording) -> None:
    last = {row["instrument_id"]: row["open_interest"] for row in recording.of(history.TRADES)}
    for instrument_id, interest in last.items():
        instrument = recording.machine.instruments[instrument_id]
        if instrument.status != 5:  # expired: its positions ended without a trade
            assert interest == instrument.open_interest


def test_the_newest_quote_of_a_book_is_its_top(recording: Recording) -> None:
    last = {row["instrument_id"]: row for row in recording.of(history.QUOTES)}
    assert last
    for instrument_id, row in last.items():
        instrument = recording.machine.instruments[instrument_id]
        unit = instrument.terms.tick_units
        shown = (row["bid_price"] or 0, row["bid_volume"], row["ask_price"] or 0, row["ask_volume"])
        bid, bid_volume, ask, ask_volume = top_of(instrument)
        assert shown == (bid * unit, bid_volume, ask * unit, ask_volume)


def test_book_rows_are_sorted_limited_and_at_most_one_per_second(recording: Recording) -> None:
    seen: dict[str, int] = {}
    for row in recording.of(history.BOOKS):
        assert row["timestamp"] - seen.get(row["instrument_id"], -(10**9)) >= 10**9
        seen[row["instrument_id"]] = row["timestamp"]
        assert row["bid_prices"] == sorted(set(row["bid_prices"]), reverse=True)
        assert row["ask_prices"] == sorted(set(row["ask_prices"]))
        assert max(len(row["bid_prices"]), len(row["ask_prices"])) <= DEPTH
        assert (len(row["bid_prices"]), len(row["ask_prices"])) == (len(row["bid_volumes"]), len(row["ask_volumes"]))
    assert seen


def beginnings(recording: Recording) -> tuple[dict[int, int], dict[tuple[str, int], int]]:
    """From rules level 3 on, return when a settlement opened each trading day, and when trading began after each
    auction with a trade (0 if the log ends first).
    """
    level, opened, began, waiting = 1, {}, {}, defaultdict(list)
    phases: dict[str, int] = {}
    instruments = recording.machine.instruments
    for _, time_ns, event in recording.events:
        if isinstance(event, events.RulesRaised):
            level = event.level
        elif isinstance(event, events.SessionChanged):
            phases[event.calendar_id] = event.phase
            if event.phase in (Phase.CONTINUOUS, Phase.CLOSED):
                found = waiting.pop(event.calendar_id, [])
                began |= dict.fromkeys(found, time_ns) if event.phase == Phase.CONTINUOUS else {}
        elif isinstance(event, events.DaySettled) and not event.repeated:
            waiting.clear()
            if level >= 3:
                opened[event.next_trading_day] = time_ns
        elif isinstance(event, events.TradingDayMoved):
            opened[event.trading_day] = opened.get(event.previous_day, 0)
        elif isinstance(event, events.TradeExecuted) and level >= 3:
            calendar = instruments[event.instrument_id].terms.calendar
            if Phase.AUCTION_ORDER <= phases.get(calendar, 0) <= Phase.AUCTION_MATCH:
                waiting[calendar].append((event.instrument_id, event.trade_id))
    return opened, began | {trade: 0 for trades in waiting.values() for trade in trades}


def test_bars_match_the_trades(recording: Recording) -> None:
    """Recompute the bars from the trade rows, grouped by period, start time and trading day."""
    opened, began = beginnings(recording)
    grouped: dict[tuple[str, int, int, int], list[dict[str, Any]]] = defaultdict(list)
    periods = (3, 60, 300, 900, 1_800, 3_600)
    for trade in recording.of(history.TRADES):
        time_ns = began.get((trade["instrument_id"], trade["trade_id"]), trade["timestamp"])
        if not time_ns:
            assert trade["instrument_id"] in recording.recorder.candles.waiting()
            continue
        for period in periods:
            start = time_ns // (period * 10**9) * period * 10**9
            start = max(start, opened.get(trade["trading_day"], 0))
            grouped[trade["instrument_id"], period, start, trade["trading_day"]].append(trade)
    bars = [row for row in recording.of(history.KLINES) if row["period"] in periods]
    assert bars
    for bar in bars:
        trades = grouped.pop((bar["instrument_id"], bar["period"], bar["timestamp"], bar["trading_day"]))
        prices = [trade["price"] for trade in trades]
        assert (bar["open"], bar["close"]) == (prices[0], prices[-1])
        assert (bar["high"], bar["low"]) == (max(prices), min(prices))
        assert bar["volume"] == sum(trade["volume"] for trade in trades)
        assert bar["turnover"] == sum(trade["turnover"] for trade in trades)
        assert bar["trades"] == len(trades)
        assert bar["open_interest"] == trades[-1]["open_interest"]
    for (instrument_id, period, start, _), trades in grouped.items():  # the remaining bars are still open
        assert start + period * 10**9 > recording.machine.time_ns
        current = recording.recorder.candles.current(instrument_id, period)
        assert current is not None
        assert (current.start_ns, current.volume, current.trades) == (
            start, sum(trade["volume"] for trade in trades), len(trades),
        )  # fmt: skip


def bars_of(recording: Recording, instrument_id: str) -> list[tuple[int, int, int, int]]:
    """Return (period, start, open, volume) of the closed bars."""
    return [
        (row["period"], row["timestamp"], row["open"], row["volume"])
        for row in recording.of(history.KLINES)
        if row["instrument_id"] == instrument_id
    ]


def opening_auction(*, level: int = NEWEST.level, trading: bool = True, cut: bool = False) -> Recording:
    """Trade one lot in the 8:59 auction and, with `trading`, another at 9:00:01."""
    driver = Driver(level=level)
    driver.do(commands.SetCalendar("SHFE.day", "SHFE", day=SHFE_DAY), time_ns=local("2026-11-23 08:50"))
    driver.do(copper(calendar="SHFE.day"))
    buyer, seller = driver.account(), driver.account()

    def trade(price: int) -> None:
        driver.place(buyer, BUY, 1, price)
        driver.place(seller, SELL, 1, price)

    driver.do(commands.AdvanceClock(), time_ns=local("2026-11-23 08:55"))
    trade(7_000)
    driver.do(commands.AdvanceClock(), time_ns=local("2026-11-23 08:59"))
    log = [(index, time_ns, [raw]) for index, time_ns, raw in driver.log]
    if trading:
        driver.do(commands.AdvanceClock(), time_ns=local("2026-11-23 09:00") + 250_000_000)
        driver.do(commands.AdvanceClock(), time_ns=local("2026-11-23 09:00") + 10**9)
        trade(7_010)
    else:
        driver.do(commands.SetSession("SHFE", int(Phase.CLOSED)))
    driver.do(commands.AdvanceClock(), time_ns=local("2026-11-23 10:00"))
    rest = [(index, time_ns, [raw]) for index, time_ns, raw in driver.log[len(log) :]]
    recording = recorded(log)
    if cut:  # restore from a snapshot here
        before, recording = recording, Recording()
        recording.machine = Machine.restore(list(before.machine.snapshot()))
        recording.recorder.candles.restore(before.recorder.candles.held())
        recording.recorder.begin(recording.machine)
        recording.quotes.begin(recording.machine)
    for entry in rest:
        recording.apply(*entry)
    return recording


@pytest.mark.parametrize("cut", [False, True])
def test_opening_auction_trades_belong_to_the_first_bars_of_the_session(cut: bool) -> None:
    nine = local("2026-11-23 09:00")
    expected = [(period, nine, 70_000 * YUAN, 2) for period in (3, 60, 300, 900, 1_800, 3_600)]
    assert bars_of(opening_auction(cut=cut), "SHFE.cu2701") == expected


def test_an_auction_without_later_trading_gets_bars_at_its_own_time() -> None:
    auction = local("2026-11-23 08:59")
    assert bars_of(opening_auction(trading=False), "SHFE.cu2701")[0] == (3, auction, 70_000 * YUAN, 1)


def test_an_auction_had_bars_of_its_own_before_level_3() -> None:
    begins = {begin for period, begin, _, _ in bars_of(opening_auction(level=2), "SHFE.cu2701") if period == 60}
    assert begins == {local("2026-11-23 08:59"), local("2026-11-23 09:00")}


def test_a_trading_day_has_one_bar_that_closes_with_its_settlement(recording: Recording) -> None:
    days = [row for row in recording.of(history.KLINES) if row["period"] == 86_400]
    volumes: Counter[tuple[str, int]] = Counter()
    for trade in recording.of(history.TRADES):
        volumes[trade["instrument_id"], trade["trading_day"]] += trade["volume"]
    settled = {event.trading_day for event in recording.told(events.DaySettled)}
    assert {(row["instrument_id"], row["trading_day"]): row["volume"] for row in days} == {
        key: volume for key, volume in volumes.items() if key[1] in settled
    }


def test_the_statement_of_a_day_is_the_sum_of_its_fills_and_positions(recording: Recording) -> None:
    statements = recording.of(history.STATEMENTS)
    assert statements
    fees: Counter[tuple[str, int]] = Counter()
    closed: Counter[tuple[str, int]] = Counter()
    for fill in recording.of(history.FILLS):
        fees[fill["account_id"], fill["trading_day"]] += fill["fee"]
        closed[fill["account_id"], fill["trading_day"]] += fill["close_profit"]
    marked: Counter[tuple[str, int]] = Counter()
    for position in recording.of(history.POSITIONS):
        marked[position["account_id"], position["trading_day"]] += position["position_profit"]
    for row in statements:
        key = row["account_id"], row["trading_day"]
        assert (row["fee"], row["close_profit"]) == (fees[key], closed[key])
        assert row["position_profit"] == marked[key]


def test_funds_rows_have_the_resulting_balance(recording: Recording) -> None:
    told = recording.told(events.FundsMoved)
    assert [(row["account_id"], row["kind"], row["amount"], row["balance"]) for row in recording.of(history.FUNDS)] == [
        (event.account_id, event.kind, event.amount_units, event.balance_units) for event in told
    ]


def test_audit_rows_name_actor_and_action_without_secrets() -> None:
    driver = Driver(copper())
    user = driver.do(commands.RegisterUser("alice", "$2b$secret"))[0].user_id  # type: ignore[attr-defined]
    account = driver.do(commands.OpenAccount(user, "mine", 0, by=user))[0].account_id  # type: ignore[attr-defined]
    driver.do(commands.Withdraw(account, 5, by=user))  # rejected: the account is empty
    recording = recorded([(index, time_ns, [raw]) for index, time_ns, raw in driver.log])
    rows = recording.of(history.AUDIT)
    assert [(row["action"], row["actor"], row["subject"], row["code"] > 0) for row in rows] == [
        *(("RaiseRules", "", str(rules.level), False) for rules in LEVELS[1:]),
        ("ListInstrument", "", "SHFE.cu2701", False),
        ("RegisterUser", "", "alice", False),
        ("OpenAccount", user, user, False),
        ("Withdraw", user, account, True),
    ]
    assert not any("secret" in row["detail"] for row in rows)


def test_a_rejected_order_is_recorded_with_its_code() -> None:
    driver = Driver(copper())
    account = driver.account(cash=1)
    driver.place(account, BUY, 1, 7_000, client_order_id="mine")
    recording = recorded([(index, time_ns, [raw]) for index, time_ns, raw in driver.log])
    (row,) = recording.of(history.ORDERS)
    (refusal,) = recording.told(events.CommandRejected)
    assert (row["event"], row["state"], row["order_id"], row["client_order_id"]) == (3, 5, None, "mine")
    assert (row["code"], row["order_price"]) == (refusal.code, 70_000 * YUAN)
    assert row["detail"] == "the order needs 35017.5 yuan for margin and fees, but only 1 yuan is available"


def test_rows_between_a_settlement_and_the_next_entry_belong_to_the_next_day() -> None:
    driver = Driver(copper())
    buyer, seller = driver.account(), driver.account()
    day = driver.begin_day(MONDAY_NS)
    driver.place(seller, SELL, 1, 7_000)
    driver.place(buyer, BUY, 1, 7_000)
    driver.settle()
    driver.place(seller, SELL, 1, 7_000)
    recording = recorded([(index, time_ns, [raw]) for index, time_ns, raw in driver.log])
    assert {row["trading_day"] for row in recording.of(history.TRADES)} == {day}
    assert {row["trading_day"] for row in recording.of(history.STATEMENTS)} == {day}
    assert {row["trading_day"] for row in recording.of(history.POSITIONS)} == {day}
    assert recording.of(history.ORDERS)[-1]["trading_day"] == driver.machine.trading_day > day


def test_publishing_and_withdrawing_announcements_is_recorded() -> None:
    recording = Recording()
    for index, command in enumerate(
        (commands.PublishAnnouncement("title", "content", 1, 2), commands.WithdrawAnnouncement(1)), start=1
    ):
        recording.apply(index, index * 1_000, [codec.encode_command(command)])
    assert [(row["announcement_id"], row["event"], row["title"]) for row in recording.of(history.ANNOUNCEMENTS)] == [
        (1, 0, "title"), (1, 1, ""),
    ]  # fmt: skip


def test_a_column_of_a_later_level_is_not_written_before_it(monkeypatch: pytest.MonkeyPatch) -> None:
    """Simulate adding a column: the last column of `announcements` gets version 2, written from level 2 on."""
    *older, expires = history.ANNOUNCEMENTS.columns[4:]
    newer = Table(
        "announcements", history.ANNOUNCEMENTS.number, Access.OFFICE,
        (*older, replace(expires, since=2, default=7)), version=2, written_from={2: 2},
    )  # fmt: skip
    monkeypatch.setattr("node.history.rows.ANNOUNCEMENTS", newer)
    monkeypatch.setattr(history, "TABLES", (*(t for t in history.TABLES if t is not history.ANNOUNCEMENTS), newer))
    recording, news = Recording(), codec.encode_command(commands.PublishAnnouncement("title", "text", 0, 0, 9_999))
    for index, raw in enumerate((news, codec.encode_command(commands.RaiseRules(2)), news), 1):
        recording.apply(index, index, [raw])
    before, after = (value for key, value in recording.rows if key[0] == newer.number)
    columns = len(newer.columns)
    assert [len(msgspec.msgpack.decode(value)) - 1 for value in (before, after)] == [columns - 1, columns]
    assert [row["expires"] for row in recording.of(newer)] == [7, 9_999]


def test_every_step_of_a_correction_names_who_requested_it(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("node.exchange.contracts.term_changes.STEPS_PER_COMMAND", 1)
    exchange = Driver(copper())
    day = exchange.begin_day()
    for direction in (1, -1):
        exchange.place(exchange.account(), direction, 1, 7_000)
    exchange.settle()
    exchange.do(commands.CorrectSettlement(day, [("SHFE.cu2701", 7_010)], "typo", by="U00000001", origin="127.0.0.1"))
    exchange.let_pass()
    rows = recorded([(index, time_ns, [raw]) for index, time_ns, raw in exchange.log]).of(CORRECTIONS)
    assert [row["actor"] for row in rows] == ["U00000001"] * 2
    assert rows[0]["log_index"] < rows[1]["log_index"]
