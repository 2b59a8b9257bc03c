"""Describes instruments for the TqSdk client library, both as GraphQL objects and as a single JSON file."""

from __future__ import annotations

from typing import Any, Final

import msgspec
import trio

from api.access.limits.chunking import render_in_chunks
from api.base.schemas.encoding import encode
from api.diff.market_data.continuous import INDEX_PREFIX
from api.diff.market_data.hours import trading_time
from api.diff.market_data.main_contracts import PREFIX
from api.diff.market_data.quotes import decimals, delivery, volumes
from api.operations.responses.objects import money, price
from api.socket_backend.interface import Backend
from api.socket_backend.queries import AllListed, DetailsOf, MainContracts, MarketSnapshotOf
from api.socket_backend.values import Details, MarketSnapshot
from node.exchange.types import MarginRule

SLICE: Final = 100  # instruments described before yielding to the event loop (3 ms)
LARGER_SIDE: Final = int(MarginRule.LARGER_SIDE)
# TqSdk's file loader fails without this index, although the exchange does not list it.
INDEX: Final = {
    "class": "INDEX",
    "instrument_id": "CSI.000300",
    "exchange_id": "CSI",
    "price_tick": 0.01,
    "price_decs": 2,
    "volume_multiple": 1,
    "expired": False,
}

NOTHING: Final = {"count": 0, "edges": []}  # an empty list of options
NOT_IN_FILE: Final = frozenset(
    ("derivatives", "derivative", "underlying", "__typename", "categories")
)  # fields omitted from the JSON file

Node = dict[str, Any]
Made = tuple[int | str, ...]


class Symbols:
    """A cache of the descriptions of all instruments for GraphQL queries. It is rebuilt when any instrument changes."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._nodes: list[Node] = []
        self._made_of: Made = ()

    def made_of(self) -> Made:
        """Return a cache key that changes whenever an instrument or a product's main contract changes."""
        return *self._backend.ask(AllListed()).edition, *self._backend.ask(MainContracts()).values()

    async def nodes(self) -> list[Node]:
        """Return the descriptions of all instruments for GraphQL queries.

        Do not modify them: another thread may be reading them.
        """
        made_of, listed, mains = self.made_of(), self._backend.ask(AllListed()), self._backend.ask(MainContracts())
        if made_of != self._made_of:
            nodes = []
            for number, instrument_id in enumerate(listed.instrument_ids, 1):
                nodes.append(
                    node(
                        self._backend.ask(MarketSnapshotOf(instrument_id, 0)),
                        self._backend.ask(DetailsOf(instrument_id)),
                    )
                )
                if not number % SLICE:
                    await trio.lowlevel.checkpoint()
            futures = {one["instrument_id"]: one for one in nodes}
            nodes += [main(f"{PREFIX}{product}", futures[found]) for product, found in mains.items()]
            nodes += [index(f"{INDEX_PREFIX}{product}", futures[found]) for product, found in mains.items()]
            self._nodes, self._made_of = nodes, made_of
        return self._nodes


class ContractsFile:
    """The JSON file of all instruments. It is cached, because clients may fetch it often and without logging in."""

    def __init__(self, backend: Backend) -> None:
        self._symbols = Symbols(backend)
        self._making = trio.Lock()
        self._nodes: list[Node] | None = None
        self._file = b""

    async def get(self) -> bytes:
        async with self._making:
            nodes = await self._symbols.nodes()
            if nodes is not self._nodes:
                entries = await render_in_chunks(
                    nodes, lambda one: (one["instrument_id"], msgspec.Raw(encode(in_file(one))))
                )
                self._nodes, self._file = nodes, encode({INDEX["instrument_id"]: INDEX, **dict(entries)})
            return self._file


def node(instrument: MarketSnapshot, details: Details) -> Node:
    """Describe a futures contract for GraphQL queries. Times are in nanoseconds; `trading_day` is the current one."""
    terms = instrument.terms
    tick = money(terms.tick_units)
    year, month = delivery(instrument)
    return {
        "__typename": "future",
        "class": "FUTURE",
        "instrument_id": instrument.instrument_id,
        "ins_id": instrument.code,
        "exchange_id": instrument.exchange,
        "product_id": terms.product,
        "instrument_name": terms.name,
        "product_short_name": terms.name,
        "english_name": instrument.code,
        "price_tick": float(tick),
        "price_decs": decimals(tick),
        "volume_multiple": terms.volume_multiple,
        "quote_multiple": 1,
        "trading_day": str(details.trading_day or ""),
        "trading_time": trading_time(details),
        "pre_close": float(price(instrument, instrument.pre_close_ticks)),
        "upper_limit": float(price(instrument, instrument.upper_limit_ticks)),
        "lower_limit": float(price(instrument, instrument.lower_limit_ticks)),
        "settlement_price": float(price(instrument, instrument.pre_settlement_ticks)),
        "pre_open_interest": instrument.pre_open_interest,
        "expired": details.ended,
        "expire_datetime": details.expires_ns,
        "delivery_year": year,
        "delivery_month": month,
        "margin": float(money(details.margin)),
        "commission": float(money(details.open_fee)),
        "mmsa": terms.margin_rule == LARGER_SIDE,
        "position_limit": terms.position_limit or None,
        "categories": [],
        "derivatives": NOTHING,
        "derivative": NOTHING,
        **volumes(instrument),
    }


def main(name: str, future: Node) -> Node:
    """Build the GraphQL description of a continuous series that follows a product's main (most active) contract.
    `future` is the description of that contract.
    """
    own = {"__typename": "cont", "class": "CONT", "instrument_id": name, "ins_id": name, "exchange_id": "KQ"}
    underlying = {"count": 1, "edges": [{"node": future, "underlying_multiple": 1}]}
    return future | own | {"english_name": name, "expire_datetime": None, "underlying": underlying}


def index(name: str, future: Node) -> Node:
    """Build the GraphQL description of a product's price index. It copies the tick size, multiplier and trading hours
    from the contract description `future`.
    """
    shared = ("product_id", "price_tick", "price_decs", "volume_multiple", "trading_day", "trading_time", "expired")
    return {key: future[key] for key in (*shared, "categories", "derivatives", "derivative")} | {
        "__typename": "index",
        "class": "INDEX",
        "exchange_id": "KQ",
        "index_multiple": future["volume_multiple"],
        "expire_datetime": None,
        **dict.fromkeys(("instrument_id", "ins_id", "instrument_name", "english_name"), name),
    }


def in_file(one: Node) -> Node:
    """Convert an instrument's GraphQL description to an entry of the instruments file that the TqSdk library downloads
    (`TQ_INS_URL`). Times become seconds.
    """
    expires_ns = one["expire_datetime"]
    seconds = {"expire_datetime": expires_ns // 10**9} if expires_ns is not None else {}
    if "underlying" in one:
        (edge,) = one["underlying"]["edges"]
        seconds = {"class": "FUTURE_CONT", "underlying_symbol": edge["node"]["instrument_id"]}
    elif one["class"] == "INDEX":
        seconds = {"class": "FUTURE_INDEX"}
    return {key: value for key, value in one.items() if value is not None and key not in NOT_IN_FILE} | seconds
