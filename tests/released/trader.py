"""A trading client for whichever release this process imports: `python -P trader.py NAME URL…`.

It trades CFFEX futures and copper, and prints one JSON line with the id and terms of each acknowledged order. It
retries orders that get no response. Each line on standard input toggles a pause, and end of file stops it.
"""

import json
import random
import sys
import threading
from collections.abc import Sequence
from decimal import Decimal

from qaexchange import ClientError, NewOrder, OutcomeUnknown, Rejected, SyncClient, Unavailable

PASSWORD = "correct horse battery"
PAUSE_S = 0.02
MARKET = (("CFFEX.IF2701", Decimal(3_800), Decimal("0.2")), ("SHFE.cu2701", Decimal(70_000), Decimal(10)))


def draw(rng: random.Random, account_id: str, number: int) -> NewOrder:
    """Draw a random order. Prices cross, and every second order closes today's or older positions, or both."""
    instrument, price, tick = rng.choice(MARKET)
    return NewOrder(
        account_id,
        instrument,
        rng.choice(("BUY", "SELL")),
        rng.choice(("OPEN", "CLOSE")),
        rng.randint(1, 5),
        price + rng.randint(-2, 2) * tick,
        time_condition=rng.choice(("GFD", "GFD", "IOC")),
        client_order_id=f"o{number}",
    )


def submit(client: SyncClient, order: NewOrder) -> str:
    """Submit an order and return its id, or an empty string if it was rejected."""
    while True:
        try:
            return client.submit(order).order_id
        except Rejected:
            return ""
        except OutcomeUnknown, Unavailable:
            continue


def obey(trades: threading.Event, over: threading.Event) -> None:
    for _ in sys.stdin:
        (trades.clear if trades.is_set() else trades.set)()
    over.set()
    trades.set()


def main(name: str, urls: Sequence[str]) -> None:
    trades, over = threading.Event(), threading.Event()
    trades.set()
    threading.Thread(target=obey, args=(trades, over), daemon=True).start()
    rng = random.Random(name)
    with SyncClient(urls, timeout_s=60, attempt_timeout_s=20) as client:
        client.register(name, PASSWORD)
        client.login(name, PASSWORD)
        account_id = client.open_account("main", init_cash=Decimal(1_000_000_000)).account_id
        number = 0
        while trades.wait() and not over.wait(PAUSE_S):
            order = draw(rng, account_id, number)
            if order_id := submit(client, order):
                terms = [order.instrument_id, order.direction, order.offset, order.volume, str(order.price)]
                more = {"time_condition": order.time_condition, "client_order_id": order.client_order_id}
                print(json.dumps([order_id, [account_id, *terms], more]), flush=True)
            number += 1


if __name__ == "__main__":
    try:
        main(sys.argv[1], sys.argv[2:])
    except ClientError as error:
        sys.exit(f"{sys.argv[1]}: {type(error).__name__}: {error}")
