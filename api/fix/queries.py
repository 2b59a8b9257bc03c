"""Answers the FIX requests that only read: order status, positions and the security list."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from itertools import islice
from typing import Any, Final

from msgspec.structs import replace

from api.access.identity import actions
from api.access.identity.principal import order_number
from api.access.limits import request_cost
from api.base.errors import PERMISSION_DENIED, ApiError, Refused
from api.fix import instruments, order_messages
from api.fix.messages import Message, compose, decimal, join, timestamp
from api.fix.reports import execution_report
from api.operations.responses.objects import CURRENCY
from api.services.fix_gateway import FixGateway
from api.services.shared import Services
from api.socket_backend import requests
from api.socket_backend.access import authorize
from api.socket_backend.fix.reports import Execution
from api.socket_backend.fix.streams import Stream
from api.socket_backend.queries import AllListed, ClientQuery, MarketSnapshotOf, ResolveInstrument, TradingDay
from api.socket_backend.values import Caller, Contract, MarketSnapshot
from node.exchange import rejects
from node.exchange.types import InstrumentStatus
from qaexchange.bodies.positions import Position

SECURITIES_PER_MESSAGE: Final = 50
DIRECTIONS: Final = {"1": 1, "2": -1}
ENDED: Final = (InstrumentStatus.DELISTED, InstrumentStatus.EXPIRED)


class Queries:
    """Answers one FIX session's order status, position and security list requests. Each method returns its replies,
    which may be built lazily.

    The methods raise InvalidMessage or ApiError before they return.
    """

    def __init__(self, services: Services, gateway: FixGateway, caller: Caller, stream: Stream) -> None:
        self._context = services.context
        self._backend = services.backend
        self._rows = services.rates.rows
        self._gateway = gateway
        self._caller = caller
        self._stream = stream
        self._evicted: Execution | None = None
        self.by_type: dict[str, Callable[[Message], Iterable[str]]] = {
            "H": self._order_status,
            "AF": self._mass_status,
            "AN": self._positions,
            "x": self._security_list,
        }

    def meter(self) -> request_cost.Meter:
        refuses = not self._caller.may(request_cost.EXEMPT_PERMISSION)
        return request_cost.Meter(self._rows, self._caller.user_id, request_cost.ORDINARY_SOCKET_ROWS, refuses=refuses)

    def _contract(self, name: str) -> Contract:
        return self._backend.ask(ResolveInstrument(name))

    def _new_id(self) -> str:
        return self._context.security.random_bytes(8).hex()

    async def fetch_evicted(self, message: Message) -> None:
        """Read the order of an OrderStatusRequest from the history, if it has left memory."""
        authorize(self._backend, self._caller, actions.VIEW_ORDERS, "FIX H")
        account_id, client_order_id, order_id = map(message.identifier, ("1", "11", "37"))
        gateway, caller = self._gateway, self._caller
        number = (
            order_number(order_id)
            if order_id
            else gateway.order_id_of(caller, self._stream, account_id, client_order_id)
        )
        self._evicted = await gateway.evicted_status(caller, account_id, number)

    def _order_status(self, message: Message) -> Iterable[str]:
        authorize(self._backend, self._caller, actions.VIEW_ORDERS, "FIX H")
        message.choice("54", DIRECTIONS)
        message.required("37" if "37" in message else "11")
        account_id, client_order_id, order_id, request_id = map(message.identifier, ("1", "11", "37", "790"))
        found = self._gateway.find(self._caller, self._stream, account_id, client_order_id, order_id) or self._evicted
        if found is None:
            error = Refused(rejects.ORDER_NOT_FOUND, f"ClOrdID {client_order_id}")
            return [order_messages.order_reject(message, error, "0", timestamp(self._context.clock.wall_ns()), "I")]
        found = replace(
            found, order=replace(found.order, client_order_id=client_order_id or found.order.client_order_id)
        )
        return [execution_report(found) + join((790, request_id))]

    def _mass_status(self, message: Message) -> Iterable[str]:
        authorize(self._backend, self._caller, actions.VIEW_ORDERS, "FIX AF")
        request_id, instrument_id = message.identifier("584"), ""
        if message.choice("585", {"1": True, "7": False}):
            message.required("55")
            instrument_id = instruments.contract_of(message, self._contract).instrument_id
        direction = message.choice("54", DIRECTIONS) if "54" in message else 0
        with self.meter():
            order_ids = self._gateway.live_orders(self._caller, message.identifier("1"), instrument_id, direction)
            request_cost.count(len(order_ids))
        return self._statuses(request_id, order_ids)

    def _statuses(self, request_id: str, order_ids: list[int]) -> Iterator[str]:
        for place, order_id in enumerate(order_ids or [0], 1):
            found = self._gateway.status(self._caller, "", order_id)
            progress = join((584, request_id), (911, len(order_ids)), (912, "Y" if place >= len(order_ids) else "N"))
            if found is None:  # FIX has no other way to say that nothing matches
                empty = ((37, "NONE"), (17, 0), (150, "I"), (39, 8), (55, "[N/A]"), (54, 7), (151, 0), (14, 0), (6, 0))
                yield compose("8", *empty, (58, "no such live order")) + progress
            else:
                yield execution_report(found) + progress

    def _positions(self, message: Message) -> Iterable[str]:
        account_id, request_id = map(message.identifier, ("1", "710"))
        party = ((453, 1), (448, self._caller.user_id), (447, "D"), (452, 24), (1, account_id), (581, 1))
        positions: list[Position] = []
        if message["724"] != "0" or message.get("263", "0") != "0":
            result, text = 4, "only a snapshot of positions is offered: set PosReqType (724) to 0, and omit tag 263"
        else:
            result, text, positions = self._find_positions(message, account_id)
        common: Any = ((710, request_id), (727, len(positions)), (728, result), *party)
        day = self._backend.ask(TradingDay()) or timestamp(self._context.clock.wall_ns())[:8]
        return [
            compose("AO", (721, self._new_id()), *common, (729, 2 if text else 0), (58, text)),
            *(compose("AP", (721, self._new_id()), *common, (715, day)) + self._position(one) for one in positions),
        ]

    def _find_positions(self, message: Message, account_id: str) -> tuple[int, str, list[Position]]:
        """Return the PosReqResult (728), the reason for a rejection, and the positions that a request asks for."""
        try:
            symbol = instruments.symbol_of(message, self._contract) if "55" in message else ""
        except ApiError as error:
            return 1, order_messages.text_of(error), []
        query = requests.QueryPosition(account_id=account_id, instrument_id=symbol)
        reply = self._backend.ask(ClientQuery(self._caller, query))
        assert reply is not None
        if reply.error is not None:
            result = 3 if reply.error.code == PERMISSION_DENIED.code else 1
            return result, f"{reply.error.code} {reply.error.name}: {reply.error.message}", []
        positions = [Position(**one) for one in reply.data["positions"] if one["volume_long"] or one["volume_short"]]
        return 0 if positions else 2, "", positions

    def _position(self, position: Position) -> str:
        instrument_id = f"{position.exchange_id}.{position.instrument_id.rpartition('.')[2]}"
        market = self._backend.ask(MarketSnapshotOf(instrument_id, 0))
        return join(
            (55, instrument_id),
            *((730, f"{position.last_price:f}" if position.last_price % 1 else int(position.last_price)), (731, 2)),
            (734, decimal(market.pre_settlement_ticks * market.terms.tick_units)),
            (702, 2),
            *((703, "TOT"), (704, position.volume_long), (705, position.volume_short)),
            *((703, "TQ"), (704, position.volume_long_today), (705, position.volume_short_today)),
            *((753, 1), (707, "IMTM"), (708, decimal(int(position.position_profit * 10_000)))),
        )

    def _security_list(self, message: Message) -> Iterable[str]:
        authorize(self._backend, self._caller, actions.VIEW_MARKET, "FIX x")
        head = ((320, message.identifier("320")), (322, self._new_id()))
        if message["559"] not in ("0", "4"):
            return [compose("y", *head, (560, 1))]
        if message["559"] == "0" and "55" in message:
            try:
                instrument_ids = [instruments.contract_of(message, self._contract).instrument_id]
            except ApiError:
                instrument_ids = []
        else:
            instrument_ids = self._backend.ask(AllListed()).instrument_ids
        request_cost.count(request_cost.INSTRUMENT * len(instrument_ids))
        markets = (self._backend.ask(MarketSnapshotOf(instrument_id, 0)) for instrument_id in instrument_ids)
        listed = [market for market in markets if market.status not in ENDED]
        return self._securities(head, listed) if listed else [compose("y", *head, (560, 2))]

    def _securities(self, head: tuple[tuple[int, str], ...], listed: list[MarketSnapshot]) -> Iterator[str]:
        rest = iter(listed)
        while part := list(islice(rest, SECURITIES_PER_MESSAGE)):
            last = "Y" if part[-1] is listed[-1] else "N"
            start = compose("y", (347, "UTF-8"), *head, (560, 0), (393, len(listed)), (893, last), (146, len(part)))
            yield start + "".join(map(_security, part))


def _security(market: MarketSnapshot) -> str:
    terms = market.terms
    name = terms.name.encode().decode("latin-1")
    return (
        join(
            *((55, market.instrument_id), (48, market.code), (22, 8), (167, "FUT"), (541, terms.expiry_day or None)),
            *((231, terms.volume_multiple), (207, market.exchange)),
        )
        + (f"350={len(name)}\x01351={name}\x01" if name else "")
        + join(
            *((870, 1), (871, 99), (872, f"price_tick={decimal(terms.tick_units)}")),
            *((15, CURRENCY), (561, 1), (562, terms.volume_min)),
        )
    )
