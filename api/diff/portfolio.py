"""A DIFF client's view of one account: funds, positions, orders, trades and transfers.

Each patch is built from the state at a single moment, so its figures are consistent. Nothing is queued for a slow
client: when it asks for an update, the backend is queried for the changes since the last patch.

A busted trade keeps its volume and gets `busted: true`. TqSdk waits until an order's trades add up to its filled
volume, and crashes if a trade is deleted.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any, Final, NamedTuple

import msgspec

from api.access.limits.chunking import chunks, pause_after
from api.base.schemas.encoding import encode
from api.diff import past_trades
from api.diff.day_records import DayRecords, add_ended, order_key
from api.diff.market_data.quotes import NONE
from api.diff.merge_patch import difference
from api.operations.responses import objects as render
from api.operations.responses import qifi
from api.operations.responses.objects import ALIVE_MAX, OrderView, money, price
from api.services.tickets import ProgramStart
from api.socket_backend.interface import Backend
from api.socket_backend.queries import DayBegan, EndedSince, LastPrices, PortfolioOf, SizeOf
from api.socket_backend.values import AccountChange, Holding, LoginResult, OrderChange, OwnFill, OwnOrder, PrivateEvent
from api.socket_backend.values import Portfolio as Now
from node.exchange.types import CancelReason, OrderSource, PriceType, half_even
from qaexchange.bodies.cancel_reasons import REASONS_ZH

EARLIER: Final = "earlier"
Filled = dict[int, tuple[int, int]]  # by order: lots, and ticks times lots, of the trades in one patch

REASONS: Final = {int(CancelReason[name.upper()]): text for name, text in REASONS_ZH.items()}


class SentOrder(NamedTuple):
    """An order's state as last sent to a DIFF client: its id, the filled lots, and their total cost (price in ticks
    times lots).
    """

    key: str
    lots: int = 0
    cost: int = 0


class Portfolio:
    """Tracks the account state that one TqSdk client has received. `key` is the user name that it logged in with."""

    def __init__(self, key: str, backend: Backend, trader: LoginResult, start: ProgramStart | None = None) -> None:
        self.key = key
        self._backend = backend
        self._account_id = trader.account_id
        self._user_id = trader.caller.user_id
        self._banks = trader.banks
        self._alive: dict[int, SentOrder] = {}  # live orders that the client has received
        self._event = self._time_ns = -1  # the last private event reflected in a patch
        self._first_fill = self._fill = 0  # the first and the last trade sent
        self._log_index = 0  # the last log entry reflected in a patch
        self._stretch: past_trades.Stretch | None = None  # trades that the next patch must take from the history
        self._began_ns = 0  # the start of the trading day of the login
        self._busts = (0, 0)
        self._funds: Mapping[str, Any] = {}
        self._positions: dict[str, tuple[Holding, dict[str, Any]]] = {}
        self._trading_day = -1
        self._flows = -1  # log index of the last transfer sent
        self._records = DayRecords()
        self._start = start
        # Orders that are sent only because the program has returned. It probably has those of their trades that have
        # left memory, so a summary trade would count them twice.
        self._repeated: set[int] = set()
        self._begun = False
        self._changed = True

    @property
    def up_to_date(self) -> bool:
        """True if no change to the account is waiting to be sent to the DIFF client."""
        return not self._changed

    @property
    def needs_history(self) -> bool:
        """True if the result of `look` must go through `add_past_trades`."""
        return self._stretch is not None

    def rows_due(self) -> int:
        """Return how much the next account update costs against the user's rate limit on returned rows.

        Only the first, full snapshot has a cost. Later updates cost 0, because orders have their own rate limit.
        """
        if self._begun:
            return 0
        started_ns = None if self._start is None else self._start.time_ns
        return self._backend.ask(SizeOf(self._account_id, started_ns))

    # Change tracking

    def observe(self, events: Iterable[PrivateEvent]) -> bool:
        """Mark the account as changed if any of the events affects it. Return True if it has changes that the client
        has not received yet.
        """
        self._changed = self._changed or any(
            (type(event) is AccountChange and event.account_id == self._account_id)
            or (type(event) is OrderChange and event.view.account_id == self._account_id)
            for event in events
        )
        return self._changed

    def revalue(self) -> bool:
        """Mark the account as changed if the last price of an instrument that it holds has moved.

        Return True if the account has changes that the client has not received yet.
        """
        if not self._changed and self._positions:
            prices = self._backend.ask(LastPrices([*self._positions]))
            self._changed = prices != [held.last_ticks for held, _ in self._positions.values()]
        return self._changed

    def recall(self, order_id: str) -> None:
        """Include an order from an earlier trading day in the client's next update, if it was left out of the account
        data sent at login.
        """
        if self._records.recall(order_id):
            self._changed = True

    # Updates to the client

    def look(self) -> Now | None:
        """Fetch the account's changes since the last call, or return None if there are none.

        The caller must build a patch from the result, because the same changes are not returned again.
        """
        if not self._changed:
            return None
        self._changed = False
        now = self._backend.ask(
            PortfolioOf(self._account_id, self._event, self._time_ns, self._fill, self._flows, self._busts)
        )
        stretch = past_trades.Stretch(self._time_ns, self._log_index, now.log_index)
        self._log_index = now.log_index
        self._event, self._time_ns, self._busts = now.event_seq, now.time_ns, now.busts
        if now.fills:
            self._first_fill = self._first_fill or now.fills[0].fill.number
            self._fill = now.fills[-1].fill.number
        if self._begun:
            now = self._records.add_recalled(now)
        else:
            now = self._at_login(now)
            traded = (own.view for own in now.orders.values() if own is not None and own.view.left < own.view.volume)
            first_order_ns = min((order.insert_ns for order in traded), default=now.time_ns + 1)
            stretch = stretch._replace(start_ns=min(self._began_ns + 1, first_order_ns))
        self._stretch = stretch if stretch.start_ns < now.fills_whole_from_ns else None
        return now

    async def add_past_trades(self, now: Now) -> tuple[Now, bool]:
        """Add the trades that have left memory to the result of `look`. Also return whether none is missing."""
        assert self._stretch is not None
        stored, is_whole = await past_trades.read(self._backend, self._account_id, self._user_id, self._stretch)
        if not self._begun:
            stored = [own for own in stored if self._belongs_to_login(own, now)]
            if is_whole:
                self._first_fill = 1  # so that a bust of any of today's trades is sent
        return msgspec.structs.replace(now, fills=past_trades.merge(now.fills, stored)), is_whole

    def _belongs_to_login(self, own: OwnFill, now: Now) -> bool:
        trade = own.fill.trade
        return own.fill.time_ns > self._began_ns or (trade.buy_order_id or trade.sell_order_id) in now.orders

    def _at_login(self, now: Now) -> Now:
        self._began_ns = self._backend.ask(DayBegan())
        today = self._records.omit_earlier_days(now, self._began_ns)
        if self._start is None:
            return today
        ended = self._backend.ask(EndedSince(self._account_id, self._start.time_ns, self._start.day_began_ns))
        self._repeated = ended.orders.keys() - today.orders.keys()
        return add_ended(today, ended, now.fills, self._start.time_ns)

    def patch(self, now: Now) -> dict[str, Any]:
        """Build the merge patch that applies the account changes in `now` to the DIFF client's copy of the account."""
        trades: dict[str, Any] = {}
        filled: Filled = {}
        self._patch_trades(now.fills, trades, filled)
        return self._whole(now, self._patch_orders(self._orders_of(now), trades, filled), trades)

    async def patch_in_turns(self, now: Now) -> dict[str, Any]:
        """Build a large account update for a DIFF client in chunks, yielding to other tasks in between so that the
        event loop is not blocked.
        """
        orders: dict[str, Any] = {}
        trades: dict[str, Any] = {}
        filled: Filled = {}
        for fills in chunks(now.fills):
            found: dict[str, Any] = {}
            self._patch_trades(fills, found, filled)
            trades |= _encode_values(found)
            await pause_after(fills)
        for piece in chunks(self._orders_of(now)):
            found = {}
            orders |= _encode_values(self._patch_orders(piece, found, filled))
            trades |= _encode_values(found)
            await pause_after(piece)
        return self._whole(now, orders, trades)

    def _whole(self, now: Now, orders: dict[str, Any], trades: dict[str, Any]) -> dict[str, Any]:
        found: dict[str, Any] = {}
        if self._trading_day != now.trading_day:
            self._trading_day = now.trading_day
            found["session"] = {"user_id": self.key, "trading_day": str(self._trading_day or "")}
        if orders:
            found["orders"] = orders
        self._patch_trades([own for own in now.busted if own.fill.number >= self._first_fill], trades, {})
        if trades:
            found["trades"] = trades
        positions = self._patch_positions(now.holdings)
        if positions:
            found["positions"] = positions
        funds = self._funds_now(now)
        changed = difference(self._funds, funds)
        if changed:
            self._funds = funds
            found["accounts"] = {render.CURRENCY: changed}
        found |= self._patch_transfers(now)
        if not self._begun:
            self._begun = True
            found = {"accounts": {}, "positions": {}, "orders": {}, "trades": {}, "trade_more_data": False} | found
        return found

    def _orders_of(self, now: Now) -> Iterable[tuple[int, OwnOrder | None]]:
        """Return the account's changed orders as (order id, order) pairs. The order is None if it has finished and was
        already evicted from memory.
        """
        if now.alive is None:
            return now.orders.items()
        return (dict.fromkeys(self._alive.keys() - now.orders.keys() - set(now.alive)) | now.orders).items()

    def _patch_orders(
        self, orders: Iterable[tuple[int, OwnOrder | None]], trades: dict[str, Any], filled: Filled
    ) -> dict[str, Any]:
        """Return the DIFF merge patch for the changed orders. If an order's trades do not add up to its filled volume,
        because some could not be read, add one summary trade for the rest to `trades`.
        """
        found: dict[str, Any] = {}
        for number, own in orders:
            rendered = self._alive.pop(number, None)
            if own is None:  # finished, and already evicted by later orders
                if rendered is not None:
                    found[rendered.key] = {"status": "FINISHED", "exchange_order_id": render.order_id(number)}
                continue
            order = own.view
            key = order_key(order)
            found[key] = mutable_fields(own) if rendered is not None else self._order(own)
            lots, cost = filled.get(number, (0, 0))
            if rendered is not None:
                lots, cost = lots + rendered.lots, cost + rendered.cost
            missing = order.volume - order.left - lots
            if missing and number not in self._repeated:
                trades[f"{key}|{EARLIER}"] = self._earlier(order, missing, order.filled_cost - cost)
            if order.state <= ALIVE_MAX:
                self._alive[number] = SentOrder(key, order.volume - order.left, order.filled_cost)
        return found

    def _order(self, own: OwnOrder) -> dict[str, Any]:
        order = own.view
        exchange_id, _, code = order.instrument_id.partition(".")
        return {
            "user_id": self.key,
            "order_id": order_key(order),
            "exchange_id": exchange_id,
            "instrument_id": code,
            "direction": render.DIRECTIONS[order.direction],
            "offset": render.OFFSETS[order.offset],
            "price_type": qifi.PRICE_TYPES[order.price_type],
            "time_condition": render.TIME_CONDITIONS[order.time_condition],
            "volume_condition": render.VOLUME_CONDITIONS[order.volume_condition],
            "insert_date_time": order.insert_ns,
            "exchange_order_id": render.order_id(order.order_id),
            "seqno": order.order_id,
            "frozen_premium": 0,
            **mutable_fields(own),
        }

    def _patch_trades(self, fills: Iterable[OwnFill], found: dict[str, Any], filled: Filled) -> None:
        """Add the account's new trades to the patch `found`, and sum each order's lots and cost in `filled`."""
        for own in fills:
            trade = own.fill.trade
            for direction, account_id in ((1, trade.buy_account_id), (-1, trade.sell_account_id)):
                if account_id == self._account_id:
                    body = self._trade(own, direction)
                    found[body["trade_id"]] = body
                    number = trade.buy_order_id if direction > 0 else trade.sell_order_id
                    lots, cost = filled.get(number, (0, 0))
                    filled[number] = lots + trade.volume, cost + trade.volume * trade.price_ticks

    def _earlier(self, order: OrderView, lots: int, cost: int) -> dict[str, Any]:
        """Combine an order's trades that could not be read into one trade at their average price."""
        exchange_id, _, code = order.instrument_id.partition(".")
        return {
            "user_id": self.key,
            "trade_id": f"{order_key(order)}|{EARLIER}",
            "order_id": order_key(order),
            "exchange_trade_id": EARLIER,
            "exchange_id": exchange_id,
            "instrument_id": code,
            "direction": render.DIRECTIONS[order.direction],
            "offset": render.OFFSETS[order.offset],
            "volume": lots,
            "price": money(half_even(cost * order.tick_units, lots)),
            "trade_date_time": order.insert_ns,
            "commission": 0,
            "seqno": 0,
        }

    def _trade(self, own: OwnFill, direction: int) -> dict[str, Any]:
        fill, instrument = own.fill, own.contract
        trade, buys = fill.trade, direction > 0
        order_id = own.buy_order if buys else own.sell_order
        trade_id = render.trade_id(trade.trade_id)
        return {
            "user_id": self.key,
            "trade_id": f"{order_id}|{trade_id}",  # unique even if this account is on both sides
            "order_id": order_id,
            "exchange_trade_id": trade_id,
            "exchange_id": instrument.exchange,
            "instrument_id": instrument.code,
            "direction": render.DIRECTIONS[direction],
            "offset": render.OFFSETS[trade.buy_offset if buys else trade.sell_offset],
            "volume": trade.volume,
            "price": price(instrument, trade.price_ticks),
            "trade_date_time": fill.time_ns,
            "commission": money(trade.buy_fee_units if buys else trade.sell_fee_units),
            "seqno": trade.trade_id,  # the history has it too, so a reconnect changes no trade
            **({"busted": True} if fill.busted else {}),
        }

    def _patch_positions(self, holdings: Iterable[Holding]) -> dict[str, Any]:
        found: dict[str, Any] = {}
        held = {holding.contract.instrument_id: holding for holding in holdings}
        for instrument_id, holding in held.items():
            before = self._positions.get(instrument_id)
            if before is not None and before[0] == holding:
                continue
            body = self._position(holding)
            self._positions[instrument_id] = holding, body
            changed = difference(before[1], body) if before is not None else body
            if changed:
                found[instrument_id] = changed
        for instrument_id in [gone for gone in self._positions if gone not in held]:
            _, body = self._positions.pop(instrument_id)
            cleared = {
                key: 0 for key, value in body.items() if value and not isinstance(value, str) and key != "last_price"
            }
            if cleared:
                found[instrument_id] = cleared
        return found

    def _position(self, held: Holding) -> dict[str, Any]:
        """Build a position object in the QIFI account format. Its margin is the amount actually charged to the account,
        so that the positions' margins add up to the account's.
        """
        body = qifi.sides_body(self.key, held.contract, held.figures())
        return body | qifi.margins_body(held.margin_long, held.margin_short)

    def _funds_now(self, now: Now) -> dict[str, Any]:
        body = qifi.funds_body(self.key, now.figures)
        del body["WithdrawQuota"]
        body["ctp_balance"], body["ctp_available"] = body["balance"], body["available"]
        body["market_value"] = 0  # applies to options only
        return body

    def _patch_transfers(self, now: Now) -> dict[str, Any]:
        found: dict[str, Any] = {}
        if not self._begun and self._banks:
            found["banks"] = {bank_id: {"id": bank_id, "name": name} for bank_id, name in self._banks}
        if now.flows:
            self._flows = now.flows[-1].index
            transfers = qifi.transfers([flow for flow in now.flows if flow.moved.bank])
            if transfers:
                found["transfers"] = transfers
        return found


def _encode_values(bodies: dict[str, Any]) -> dict[str, msgspec.Raw]:
    return {key: msgspec.Raw(encode(body)) for key, body in bodies.items()}


def mutable_fields(own: OwnOrder) -> dict[str, Any]:
    """Return those fields of an order that can change after it is placed, in TqSdk's format."""
    order = own.view
    limit = order.price_type == PriceType.LIMIT
    return {
        "volume_orign": order.volume,
        "volume_left": order.left,
        "limit_price": money(order.price_ticks * order.tick_units) if limit else NONE,
        "status": "ALIVE" if order.state <= ALIVE_MAX else "FINISHED",
        "exchange_order_id": render.order_id(order.order_id),
        "last_msg": message(order),
        "frozen_margin": money(own.frozen_margin),
    }


def message(order: OrderView) -> str:
    """Return the order's status message in Chinese."""
    text = qifi.MESSAGES[order.state]
    if order.source == OrderSource.LIQUIDATION:
        text = f"强平单 {text}"
    reason = REASONS.get(order.cancel_reason)
    return f"{text}: {reason}" if reason else text
