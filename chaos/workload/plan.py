"""Generates the test clients' random requests. The same seed gives the same requests.

A planned request never depends on a response. It refers to an order by the client's own sequence number, and the client
looks up the exchange's order id when it sends the request.
"""

from __future__ import annotations

import random
from collections.abc import Iterator, Mapping, Sequence
from decimal import Decimal
from typing import Any, Final, NamedTuple

from chaos.records.history import Level

TICKS_BEHIND: Final = 6  # maximum ticks from the opening price on the passive side
TICKS_BEYOND: Final = 2  # maximum ticks on the aggressive side, so that some orders match
LOTS_MAX: Final = 5
OWN_ORDERS_REMEMBERED: Final = 30
KEY_STEP: Final = 64  # between the numbers of sequenced keys, so that a short run moves their window
FAR_DAY: Final = "2099-12-31"  # expiry of GTD orders

# Request weights. Only REST moves money, and only sockets reconnect. `spy` reads another user's account and `steal`
# withdraws from it.
ON_REST: Final = {
    "submit": 40, "submit_many": 3, "cancel": 12, "modify": 10, "cancel_all": 2, "deposit": 4, "withdraw": 4,
    "transfer": 4, "read_account": 6, "read_order": 5, "read_positions": 5, "read_book": 5,
    "spy": 1, "steal": 1,
}  # fmt: skip
ON_A_SOCKET: Final = {
    "submit": 48, "submit_many": 4, "cancel": 15, "modify": 12, "cancel_all": 2, "read_account": 7, "read_order": 6,
    "read_positions": 5, "reconnect": 1,
}  # fmt: skip
IN_DIFF: Final = {
    "submit": 55, "cancel": 20, "read_account": 9, "read_order": 8, "read_positions": 7, "reconnect": 1,
}  # fmt: skip
IN_FIX: Final = {"submit": 60, "cancel": 18, "modify": 18, "cancel_all": 2, "reconnect": 2}
IN_BATCHES: Final = {"submit_many": 29, "cancel_all": 1}  # cancel regularly to stay under the live-order limit
WITH_MONEY: Final = {"deposit": 30, "withdraw": 30, "read_account": 40}

# Every price type, time and volume condition that trades in a continuous session.
_KINDS: Final[tuple[tuple[int, dict[str, Any]], ...]] = (
    (28, {}),
    (6, {"time_condition": "GTC"}),
    (4, {"time_condition": "GTD", "gtd_day": FAR_DAY}),
    (4, {"time_condition": "GFS"}),
    (12, {"time_condition": "IOC"}),
    (8, {"time_condition": "IOC", "volume_condition": "ALL"}),
    (8, {"volume_condition": "MIN", "min_volume": 2}),
    (6, {"price_type": "MARKET", "time_condition": "IOC"}),
    (4, {"price_type": "BEST"}),
    (4, {"price_type": "BEST", "time_condition": "IOC"}),
    (4, {"price_type": "FIVELEVEL"}),
    (4, {"price_type": "FIVELEVEL", "time_condition": "IOC"}),
    (8, {"post_only": True}),
)
_OFFSETS: Final = ("OPEN",) * 7 + ("CLOSE",) * 2 + ("CLOSETODAY",)
_SELF_TRADE: Final = ("cancel_taker",) * 5 + ("cancel_maker", "cancel_both", "reject")
_LEVELS: Final[tuple[Level, ...]] = ("linearizable", "leader", "stale")


class Listed(NamedTuple):
    """A traded instrument with its reference price and tick size."""

    instrument_id: str
    price: Decimal
    tick: Decimal


class Intent(NamedTuple):
    """A request that a test client plans to send. `terms` holds its arguments, except the account. `of` is the client's
    own sequence number for the order that it concerns.
    """

    action: str
    terms: Mapping[str, Any] = {}
    of: int = -1
    level: Level = ""


def draw(seed: str, market: Sequence[Listed], weights: Mapping[str, int], batch: int = 5) -> Iterator[Intent]:
    """Yield an endless sequence of random requests for one test client. `batch` is the number of orders in each batch
    request.
    """
    rng = random.Random(seed)  # noqa: S311 (a seeded workload)
    actions, odds = list(weights), list(weights.values())
    own: list[tuple[int, Listed, str]] = []  # orders that may still be live
    orders = moves = 0
    while True:
        action = rng.choices(actions, odds)[0]
        if action == "submit":
            instrument = rng.choice(market)
            order = _order(rng, instrument)
            yield Intent(action, order | {"client_order_id": f"o{orders}"}, orders)
            if "price" in order and order.get("time_condition") != "IOC":
                own.append((orders, instrument, order["direction"]))
            orders += 1
            del own[:-OWN_ORDERS_REMEMBERED]
        elif action == "submit_many":
            named = [_order(rng, rng.choice(market)) | {"client_order_id": f"o{orders + n}"} for n in range(batch)]
            yield Intent(action, {"orders": named}, orders)
            orders += batch
        elif action in ("cancel", "modify", "read_order"):
            if own:
                yield _about(rng, action, own)
        elif action == "cancel_all":
            one = {"instrument_id": rng.choice(market).instrument_id} if rng.random() < 0.5 else {}
            yield Intent(action, one)
        elif action in ("deposit", "withdraw", "transfer"):
            yield Intent(action, _money(rng, action) | {"request_id": f"m{moves}"})
            moves += 1
        elif action == "steal":
            yield Intent(action, {"amount": Decimal(1), "request_id": f"s{moves}"})
            moves += 1
        elif action == "read_book":
            book = {"instrument_id": rng.choice(market).instrument_id, "depth": rng.choice((1, 5, 20))}
            yield Intent(action, book, level=rng.choice(_LEVELS))
        elif action == "reconnect":
            yield Intent(action)
        else:
            yield Intent(action, level=rng.choice(_LEVELS))


def packed(intents: Iterator[Intent], market: Sequence[Listed]) -> Iterator[Intent]:
    """Give each order a sequenced key, and turn batches into plain limit orders, which a client can send packed."""
    prices = {one.instrument_id: one.price for one in market}

    def keyed(order: Mapping[str, Any], number: int) -> dict[str, Any]:
        return {**order, "client_order_id": f"~chaos{number * KEY_STEP:012}"}

    for intent in intents:
        if intent.action == "submit":
            yield intent._replace(terms=keyed(intent.terms, intent.of))
        elif intent.action == "submit_many":
            plain = (
                {name: order[name] for name in ("instrument_id", "direction", "offset", "volume")}
                | {"price": order.get("price", prices[order["instrument_id"]])}
                for order in intent.terms["orders"]
            )
            yield intent._replace(terms={"orders": [keyed(one, at) for at, one in enumerate(plain, intent.of)]})
        else:
            yield intent


def _about(rng: random.Random, action: str, own: list[tuple[int, Listed, str]]) -> Intent:
    """Plan a cancel, a modification or a read of one of the client's own orders. Each order is cancelled at most
    once.
    """
    if action == "cancel":
        return Intent(action, {}, own.pop(rng.randrange(len(own)))[0])
    number, instrument, direction = rng.choice(own)
    if action == "read_order":
        return Intent(action, {}, number, rng.choice(_LEVELS))
    terms: dict[str, Any] = {}
    what = rng.randrange(3)
    if what != 0:
        terms["price"] = _price(rng, instrument, direction)
    if what != 1:
        terms["volume"] = rng.randint(1, LOTS_MAX)
    return Intent(action, terms, number)


def _order(rng: random.Random, instrument: Listed) -> dict[str, Any]:
    terms: dict[str, Any] = {
        "instrument_id": instrument.instrument_id,
        "direction": rng.choice(("BUY", "SELL")),
        "offset": rng.choice(_OFFSETS),
        "volume": rng.randint(1, LOTS_MAX),
        **rng.choices([kind for _, kind in _KINDS], [odds for odds, _ in _KINDS])[0],
    }
    price = _price(rng, instrument, terms["direction"])
    if "price_type" not in terms:
        terms["price"] = price
    if "min_volume" in terms:
        terms["volume"] = max(terms["volume"], terms["min_volume"])
    mode = rng.choice(_SELF_TRADE)
    return terms if mode == "cancel_taker" else terms | {"self_trade": mode}


def _price(rng: random.Random, instrument: Listed, direction: str) -> Decimal:
    ticks = rng.randint(-TICKS_BEHIND, TICKS_BEYOND)
    return instrument.price + (ticks if direction == "BUY" else -ticks) * instrument.tick


def _money(rng: random.Random, action: str) -> dict[str, Any]:
    """Return the arguments of a random deposit or withdrawal, with an amount that uses all four decimal places."""
    amount = Decimal(rng.randint(1, 10**8)) / 10_000
    if action != "transfer":
        return {"amount": amount}
    return {"amount": amount if rng.random() < 0.5 else -amount, "bank_id": "icbc"}
