"""Converts each applied Raft log entry to rows of the history tables (orders, trades, bars and so on).

Rows depend only on the log: the entry's commands and events, its effect on the order books (`node.views.quotes`,
captured when it was applied), and a little state derived from earlier events, namely the live orders and the inputs of
the bars (`node.views.bars`). The recorder never reads the state machine, which may be far ahead or in another process.
Every node therefore has identical rows, and replaying the log reproduces them.

`node.history.row_writer` builds the rows of orders, trades and quotes, and collects all rows of an entry.

After a snapshot is restored, `begin` initializes that state from the machine.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from typing import Any, Final

import msgspec

from node.exchange import codec, commands, events, messages
from node.exchange.codes import CLOSE, FILLED, LIMIT
from node.exchange.events import Event
from node.exchange.levels.rules import FIRST, LEVELS
from node.exchange.machine import Machine
from node.exchange.types import MARKET_ACCOUNT
from node.history import imported_rows
from node.history.notice_rows import NoticeRows
from node.history.registry_rows import RegistryRows
from node.history.row_writer import Live, RowWriter, Stored, clamp_int64
from node.views.bars import Bars, Market
from node.views.candles import Bar, Candles
from node.views.messages.render import audited, english
from node.views.quote_types import Quote
from storage import history, keys
from storage.history import (
    ANNOUNCEMENTS,
    AUDIT,
    BOOKS,
    CORRECTIONS,
    EQUITY,
    FILLS,
    FUNDS,
    KLINE_CORRECTIONS,
    KLINES,
    LOTS,
    MARKET_CORRECTIONS,
    ORDER_FEES,
    ORDERS,
    POSITIONS,
    QUOTES,
    SETTLEMENTS,
    STATEMENTS,
    TRADES,
)
from storage.schema import Table

REJECTED: Final = 5  # exists only in history.ORDER_STATE; the machine keeps no rejected orders
EXPIRY: Final = 3  # exists only in history.ORDER_SOURCE; an expiry has no order
PAID_BY_FUND: Final = messages.encode(messages.Message("remark_paid_by_fund"))
ID_MAX: Final = 64  # characters kept of an id in a rejected command
DETAIL_MAX: Final = 2_000  # characters kept of an audited command
# omitted from audit rows, along with personal data
SECRETS: Final = (*codec.SECRET_FIELDS, "phone", "email", "real_name")

# First events of routine order flow and clock ticks. Every other command is audited.
ROUTINE: Final = frozenset(
    (
        events.FixSessionAdvanced, events.IdleLoginsEnded,
        events.OrderAccepted, events.OrderCancelled, events.OrderModified, events.AllCancelled, events.ClockAdvanced,
        events.ConditionalPlaced, events.ConditionalEnded, events.ConditionalModified, events.RequestRepeated,
        events.SnapshotPlayed, events.MomentPlayed, events.LiveSet, events.MissedTradesAdded,
        events.BracketAttached, events.BracketTriggered,
    )
)  # fmt: skip
ORDER_FLOW: Final = (
    commands.PlaceOrder, commands.CancelOrder, commands.ModifyOrder, commands.CancelAll, commands.PlaceConditional,
    commands.CancelConditional, commands.ModifyConditional, commands.AdvanceClock, commands.PlaySnapshot,
    commands.PlayMoment, commands.AttachBracket, commands.SetLive, commands.AddMissedTrades, commands.EndIdleLogins,
)  # fmt: skip

PAYMENTS: Final = (commands.Deposit, commands.Withdraw, commands.AdjustCash)

_encode_detail: Final = msgspec.json.Encoder().encode


class Prefixes(dict[str, bytes]):
    """A cache of one history table's storage key prefixes for the current trading day, by account or instrument.

    It also holds the table's row version and number of columns at the current rules level.
    """

    def __init__(self, table: Table) -> None:
        super().__init__()
        self.table = table
        self._day = table.prefix(0)
        self.follow(FIRST.level)

    def follow(self, level: int) -> None:
        self.version, columns = self.table.shape_at(level)
        self.items_max = 1 + columns if columns < len(self.table.columns) else None  # None: all columns

    def open_day(self, trading_day: int) -> None:
        self.clear()
        self._day = self.table.prefix(trading_day)

    def __missing__(self, name: str) -> bytes:
        prefix = self[name] = self._day + keys.text(name) if self.table.key else self._day
        return prefix


class RecorderState(msgspec.Struct, array_like=True, frozen=True):
    """The state needed to resume building history rows, except for the unfinished K-line bars."""

    index: int = 0
    market: Market = Market()
    live: dict[int, Live] = {}
    owners: dict[str, str] = {}  # of the open accounts

    @classmethod
    def of(cls, machine: Machine) -> RecorderState:
        """Capture the state needed to build history rows, as of the last log entry that `machine` has applied."""
        live: dict[int, Live] = {}
        for order in machine.orders.values():
            if order.alive:
                price = order.price_ticks * order.instrument.terms.tick_units if order.price_type == LIMIT else None
                head = (
                    order.account.account_id, order.order_id, order.instrument.instrument_id, order.client_order_id,
                    order.direction, order.offset, order.price_type, price, order.volume,
                )  # fmt: skip
                live[order.order_id] = head, (order.time_condition, order.volume_condition, order.source)
        owners = {name: account.user.user_id for name, account in machine.accounts.items() if not account.closed}
        return cls(machine.index, Market.of(machine), live, owners)


class Recorder:
    """Converts applied Raft log entries to rows of the history tables. Pass every entry to `observe`, in order."""

    def __init__(self, candles: Candles) -> None:
        """Create a recorder of history rows.

        `candles` must be empty, or hold the unfinished K-line bars of the state passed to `begin`.
        """
        self.index = 0  # the last entry observed
        self.candles = candles
        self._bars = Bars(candles)
        self._scales = self._bars.scales
        self._day = 0
        self._omits_entrants = False
        self._omits_account_names = False
        self._audits_outcomes = False
        self._closed = False  # the profit of the next PositionExpired is already recorded in a fill row
        self._price_source: int | None = None  # of the next InstrumentSettled
        self._prefixes = {table: Prefixes(table) for table in history.TABLES}
        self._writer = RowWriter(self._bars, *(self._prefixes[table] for table in (ORDERS, FILLS, TRADES)))
        self._registry = RegistryRows(self._put, lambda: self._command)
        self._notices = NoticeRows(self._put, lambda: self._command)
        self._handlers: dict[type[Event], Callable[[Any], None]] = {
            **self._registry.handlers(),
            **self._notices.handlers(),
            events.SnapshotPlayed: self._bars.played,
            events.MissedTradesAdded: self._bars.add_missed,
            events.MarketFunded: self._market_funded,
            events.TradeBusted: self._trade_busted,
            events.BarsCorrected: self._bars_corrected,
            events.FillReversed: self._fill_reversed,
            events.SettlementCorrected: self._settlement_corrected,
            events.StatementCorrected: self._statement_corrected,
            events.ChangeContinued: self._change_continued,
            events.FundsMoved: self._funds_moved,
            events.RiskAlerted: self._risk_alerted,
            events.LiquidationStarted: self._liquidation,
            events.LiquidationEnded: self._liquidation,
            events.SettlementPriceChosen: self._price_chosen,
            events.InstrumentSettled: self._instrument_settled,
            events.OrderFeeCharged: self._order_fee_charged,
            events.LotsSettled: self._lots_settled,
            events.PositionSettled: self._position_settled,
            events.ExpiryClosed: self._expiry_closed,
            events.PositionExpired: self._position_expired,
            events.AccountSettled: self._account_settled,
            events.DaySettled: self._day_settled,
            events.ClockAdvanced: self._clock_advanced,
            events.AnnouncementPublished: self._published,
            events.AnnouncementWithdrawn: self._withdrawn,
            events.InstrumentListed: self._terms_set,
            events.InstrumentModified: self._terms_set,
            events.ProductTermsApplied: self._bars.product_terms_applied,
            events.SessionChanged: self._session_changed,
            events.TradingDayMoved: self._day_moved,
            events.RulesRaised: self._rules_raised,
            events.BarsImported: self._bars_imported,
            events.TicksImported: self._ticks_imported,
        }
        self._pays = False  # the next FundsMoved is the one that the command asks for
        self._writing = True
        self._time_ns = 0
        self._command: Any = None  # the command of the current events; None for routine commands
        self._corrected_by = ""  # the user who requested the current correction of settlement prices

    @property
    def trading_day(self) -> int:
        return self._day

    def begin(self, machine: Machine) -> None:
        """Start building history rows after the last log entry that the state machine has applied."""
        self.resume(RecorderState.of(machine))

    def resume(self, memory: RecorderState) -> None:
        """Continue building history rows from the saved state of another recorder."""
        self.index = memory.index
        self._writer.resume(memory.live)
        self._bars.begin(memory.market)
        self._scales = self._bars.scales
        self._time_ns = memory.market.time_ns
        self._follow(memory.market.level)
        self._registry.resume(memory.owners, LEVELS[memory.market.level - 1])
        self._set_day(memory.market.trading_day)

    def observe(
        self,
        index: int,
        time_ns: int,
        raw_commands: Sequence[bytes],
        results: Sequence[Sequence[Event]],
        quotes: Sequence[Quote],
        *,
        writing: bool = True,
    ) -> list[Stored]:
        """Return the history rows of one log entry. If `writing` is false, only update the recorder's state."""
        assert index > self.index, (index, self.index)
        self.index = index
        self._time_ns = time_ns
        self._writing = writing
        self._writer.begin_entry(index, time_ns, writing)
        for bar in self._bars.close_due(time_ns):
            self._bar(bar)
        self._writer.write_commands(raw_commands, results, self._handlers, self._other_command)
        if quotes and writing:
            self._writer.write_quotes(quotes, self._prefixes[QUOTES], self._prefixes[BOOKS])
        return self._writer.take_stored()

    def _other_command(self, raw: bytes, happened: list[Event]) -> None:
        """Write the history rows of a command that did not place, modify or cancel an order."""
        if type(happened[0]) not in ROUTINE:
            self._command = codec.decode_command(raw)
            self._audit(happened[0])
            self._pays = isinstance(self._command, PAYMENTS)
        self._writer.write_events(happened, self._handlers)
        self._command = None
        self._pays = False

    def _put(self, table: Table, name: str, *columns: Any) -> None:
        if self._writing:
            self._writer.put(self._prefixes[table], name, columns)

    def _follow(self, level: int) -> None:
        """Switch to the row versions and columns that the history tables have at a new rules level."""
        self._writer.follow(LEVELS[level - 1].stores_row_blocks)
        self._omits_entrants = LEVELS[level - 1].forgets_entrants
        self._omits_account_names = LEVELS[level - 1].forgets_account_names
        self._audits_outcomes = LEVELS[level - 1].audits_outcomes
        self._notices.follow(LEVELS[level - 1])
        for prefixes in self._prefixes.values():
            prefixes.follow(level)

    def _set_day(self, trading_day: int) -> None:
        self._day = trading_day
        for prefixes in self._prefixes.values():
            prefixes.open_day(trading_day)
        self._writer.open_day(trading_day)

    # Orders

    def _refused(self, command: commands.PlaceOrder, refusal: events.CommandRejected) -> None:
        """Write the history row of a rejected order. The order's fields are unvalidated client input."""
        scale = self._scales.get(command.instrument_id)
        price = None
        if command.price_type == LIMIT and scale is not None:
            price = clamp_int64(command.price_ticks * scale[0])
        self._put(
            ORDERS, command.account_id[:ID_MAX], command.account_id[:ID_MAX], None, command.instrument_id[:ID_MAX],
            command.client_order_id[:ID_MAX], command.direction, command.offset, command.price_type, price,
            command.volume, command.volume, command.time_condition, command.volume_condition, 0, REJECTED, 3, None,
            refusal.code, english(refusal.detail),
        )  # fmt: skip

    # Corrections

    def _trade_busted(self, event: events.TradeBusted) -> None:
        self._bars.busted(event)
        name = event.instrument_id
        self._put(MARKET_CORRECTIONS, name, name, 0, self._day, event.trade_id, event.price_units, None, event.volume)

    def _bars_corrected(self, event: events.BarsCorrected) -> None:
        name = event.instrument_id
        for period, start_ns, _, *prices in self._bars.corrected(event):
            self._put(
                KLINE_CORRECTIONS,
                name,
                name,
                period,
                start_ns,
                event.trade_id,
                event.volume,
                event.turnover_units,
                *prices,
            )

    def _fill_reversed(self, event: events.FillReversed) -> None:
        self._put(
            CORRECTIONS, event.account_id, event.account_id, 0, event.instrument_id, self._day, event.trade_id,
            -event.fee_units, event.profit_units, event.balance_units, event.margin_units, event.reason,
            self._command.by, None,
        )  # fmt: skip

    def _change_continued(self, event: events.ChangeContinued) -> None:
        self._corrected_by = event.by

    def _settlement_corrected(self, event: events.SettlementCorrected) -> None:
        self._corrected_by = self._command.by
        name = event.instrument_id
        self._put(MARKET_CORRECTIONS, name, name, 1, event.trading_day, None, event.old_units, event.price_units, None)

    def _statement_corrected(self, event: events.StatementCorrected) -> None:
        self._put(
            CORRECTIONS, event.account_id, event.account_id, 1, event.instrument_id, event.trading_day, None, 0,
            event.profit_units, event.balance_units, event.margin_units, event.reason, self._corrected_by,
            event.margin_change_units,
        )  # fmt: skip

    # Market data

    def _bar(self, bar: Bar) -> None:
        if self._writing:
            sequence = self._writer.next_sequence()
            shape = self._prefixes[KLINES]
            row = (
                shape.version, self._day, self.index, sequence, bar.start_ns, bar.instrument_id, bar.period, bar.open,
                bar.high, bar.low, bar.close, bar.volume, bar.turnover, bar.trades, bar.open_interest, self._time_ns,
            )  # fmt: skip
            prefix = KLINES.prefix(self._day, bar.instrument_id, bar.period)
            self._writer.rows.setdefault(prefix, []).append(row[: shape.items_max])

    def _bars_imported(self, event: events.BarsImported) -> None:
        self._imported(imported_rows.of_bars(self._command, event, self._time_ns))

    def _ticks_imported(self, event: events.TicksImported) -> None:
        self._imported(imported_rows.of_ticks(self._command, event))

    def _imported(self, built: Iterable[imported_rows.Rows]) -> None:
        for table, prefix, day, rows in built if self._writing else ():
            version, index, writer = table.version, self.index, self._writer
            numbered = [(version, day, index, seq, *row) for seq, row in enumerate(rows, writer.sequence)]
            writer.rows.setdefault(prefix, []).extend(numbered)
            writer.sequence += len(rows)

    def _terms_set(self, event: events.InstrumentListed | events.InstrumentModified) -> None:
        self._bars.terms_set(event, self._command)

    def _session_changed(self, event: events.SessionChanged) -> None:
        for bar in self._bars.session_changed(event):
            self._bar(bar)

    # Money

    def _funds_moved(self, event: events.FundsMoved) -> None:
        account_id = event.account_id
        actor = getattr(self._command, "by", "")
        request_id = self._command.request_id if self._pays else ""
        self._pays = False  # further movements of this command pay debts
        self._put(
            FUNDS, account_id, account_id, event.kind, event.amount_units, event.balance_units, event.bank,
            english(event.remark), actor, request_id or None,
        )  # fmt: skip
        self._put(EQUITY, account_id, account_id, 1, event.balance_units, None)

    def _market_funded(self, event: events.MarketFunded) -> None:
        self._put(
            AUDIT,
            "",
            "",
            "Deposit",
            MARKET_ACCOUNT,
            0,
            _encode_detail({"amount_units": event.amount_units}).decode(),
            "",
        )

    def _risk_alerted(self, event: events.RiskAlerted) -> None:
        self._put(EQUITY, event.account_id, event.account_id, 2, event.balance_units, event.margin_units)
        self._notices.risk_alerted(event)

    def _liquidation(self, event: events.LiquidationStarted | events.LiquidationEnded) -> None:
        self._put(EQUITY, event.account_id, event.account_id, 3, event.balance_units, event.margin_units)
        self._notices.liquidation(event)

    # Settlement

    def _price_chosen(self, event: events.SettlementPriceChosen) -> None:
        self._price_source = event.source

    def _instrument_settled(self, event: events.InstrumentSettled) -> None:
        unit, value = self._scales[event.instrument_id]
        self._put(
            SETTLEMENTS, event.instrument_id, event.instrument_id, event.settlement_ticks * unit,
            event.open_ticks * unit or None, event.high_ticks * unit or None, event.low_ticks * unit or None,
            event.close_ticks * unit or None, event.volume, clamp_int64(event.turnover_ticks * value),
            event.open_interest, event.upper_limit_ticks * unit, event.lower_limit_ticks * unit, self._price_source,
        )  # fmt: skip

    def _order_fee_charged(self, event: events.OrderFeeCharged) -> None:
        self._put(ORDER_FEES, event.account_id, *msgspec.structs.astuple(event))

    def _lots_settled(self, event: events.LotsSettled) -> None:
        value = self._scales[event.instrument_id][1]
        for day, trade_id, volume, cost in event.lots:
            self._put(
                LOTS, event.account_id, event.account_id, event.instrument_id, event.direction, day or None,
                trade_id or None, volume, clamp_int64(cost * value),
            )  # fmt: skip

    def _position_settled(self, event: events.PositionSettled) -> None:
        unit, value = self._scales[event.instrument_id]
        self._put(
            POSITIONS, event.account_id, event.account_id, event.instrument_id, event.direction, event.volume,
            event.open_cost_ticks * value, event.settlement_ticks * unit, event.profit_units, event.margin_units, False,
            event.direction * (event.settlement_ticks * event.volume - event.open_cost_ticks) * value,
        )  # fmt: skip

    def _expiry_closed(self, event: events.ExpiryClosed) -> None:
        unit, value = self._scales[event.instrument_id]
        self._closed = True
        self._put(
            FILLS, event.account_id, event.account_id, None, event.instrument_id, "", event.direction, CLOSE, LIMIT,
            None, event.volume, 0, 0, 0, EXPIRY, FILLED, -event.expiry_id, 0, event.price_ticks * unit, event.volume,
            clamp_int64(event.price_ticks * event.volume * value), 0, event.profit_units,
            event.profit_units + self._writer.credited.pop(event.account_id, 0), None, None,
        )  # fmt: skip

    def _position_expired(self, event: events.PositionExpired) -> None:
        unit = self._scales[event.instrument_id][0]
        profit, self._closed = 0 if self._closed else event.profit_units, False
        self._put(
            POSITIONS, event.account_id, event.account_id, event.instrument_id, event.direction, event.volume, None,
            event.settlement_ticks * unit, profit, 0, True, profit + self._writer.credited.pop(event.account_id, 0),
        )  # fmt: skip

    def _account_settled(self, event: events.AccountSettled) -> None:
        account_id = event.account_id
        self._put(
            STATEMENTS, account_id, account_id, event.pre_balance, event.deposit, event.withdraw, event.close_profit,
            event.position_profit, event.commission, event.balance, event.margin, event.available,
        )  # fmt: skip
        self._put(EQUITY, account_id, account_id, 0, event.balance, event.margin)

    def _day_settled(self, event: events.DaySettled) -> None:
        self._end_day(self._bars.day_settled(event))

    def _clock_advanced(self, event: events.ClockAdvanced) -> None:
        self._end_day(self._bars.clock_advanced(event))

    def _end_day(self, bars: Sequence[Bar]) -> None:
        """Write the finished K-line bars as rows of the trading day that is ending, then switch to the new day."""
        for bar in bars:
            self._bar(bar)
        self._follow_day()

    def _day_moved(self, event: events.TradingDayMoved) -> None:
        self._bars.day_moved(event)
        self._follow_day()

    def _follow_day(self) -> None:
        if self._day != self._bars.trading_day:
            self._set_day(self._bars.trading_day)

    def _rules_raised(self, event: events.RulesRaised) -> None:
        self._bars.rules_raised(event)
        self._follow(event.level)
        self._registry.rules_raised(LEVELS[event.level - 1])

    # Administration

    def _audit(self, answer: Event) -> None:
        command = self._command
        code, detail = 0, ""
        if type(answer) is events.CommandRejected:
            if isinstance(command, commands.PlaceOrder):
                self._refused(command, answer)
                return
            code, detail = answer.code, audited(answer.detail)
        if isinstance(command, ORDER_FLOW):
            return
        if type(command) is commands.RecordAccess:
            self._put(
                AUDIT, "", command.by[:ID_MAX], command.action[:ID_MAX], command.subject[:ID_MAX], command.code,
                command.detail[:DETAIL_MAX], command.origin[:ID_MAX],
            )  # fmt: skip
            return
        fields = msgspec.structs.asdict(command)
        actor, origin = fields.pop("by", ""), fields.pop("origin", "")
        fields.pop("unless_equal_after", None)
        fields.pop("halted_index", None)
        fields.pop("previewed", None)
        if type(command) is commands.SetAccountLimits:
            del fields["rules"]
            fields |= command.rules._asdict() if command.rules else {}
        for secret in SECRETS:
            fields.pop(secret, None)
        if type(command) is commands.ImportBars:
            fields["days"] = [day for day, _ in command.days]
        elif type(command) is commands.BustDetailedTrade:
            del fields["bars"]
        elif type(command) is commands.ImportTicks:
            fields["ticks"] = len(command.ticks)
        elif type(command) is commands.OpenAccount and self._omits_account_names:
            del fields["account_name"]
        elif isinstance(command, commands.AddEntrant) and self._omits_entrants:
            del fields["name"], fields["student_number"]
            if type(answer) is events.CommandRejected and "entrant_number_taken" in answer.detail:
                detail = "the student number belongs to another entrant"
        elif type(command) is commands.CoverDebt and self._audits_outcomes:
            fields["amount_units"] = _paid_by_fund(answer)
        elif type(answer) is events.DaySettled and answer.repeated and self._audits_outcomes:
            fields["repeated"] = True
        subject = next((str(fields[name]) for name in SUBJECTS if fields.get(name)), "")
        if not detail:
            detail = _encode_detail(fields).decode()[:DETAIL_MAX]
        action = "BustTrade" if isinstance(command, commands.BustTrade) else type(command).__name__
        self._put(AUDIT, "", actor[:ID_MAX], action, subject[:ID_MAX], code, detail, origin[:ID_MAX])

    def _published(self, event: events.AnnouncementPublished) -> None:
        command = self._command
        self._put(
            ANNOUNCEMENTS, "", event.announcement_id, 0, command.title, command.content, command.kind,
            command.priority, command.by, command.expires_ns or None,
        )  # fmt: skip

    def _withdrawn(self, event: events.AnnouncementWithdrawn) -> None:
        self._put(ANNOUNCEMENTS, "", event.announcement_id, 1, "", "", None, None, self._command.by, None)


def _paid_by_fund(answer: Event) -> int:
    """Return the money units that the insurance fund paid for a debt, which is 0 if its owner paid it all."""
    if type(answer) is events.FundsMoved and answer.remark == PAID_BY_FUND:
        return answer.amount_units
    return 0


# Command fields that name the subject of an audit row. The first non-empty one is used.
SUBJECTS: Final = (
    "account_id", "user_id", "username", "instrument_id", "calendar_id", "target", "announcement_id", "title",
    "trading_day", "level", "contest_id", "product_id",
)  # fmt: skip
