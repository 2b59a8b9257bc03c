"""Trades over sockets with whichever Python client is installed, and prints what it saw as JSON.

Arguments: the node's URL, a contract, and a token and an account for each of two users.
"""

import json
import sys

import trio

import qaexchange
from qaexchange import Cancel, Modify, NewOrder, OrderEvent, SocketSettings, TradeEvent, TrioClient

# So that only a message that the client cannot read causes a reconnect, and not a busy machine.
PATIENT = dict.fromkeys(("pong_timeout_s", "reply_timeout_s", "silence_s", "connect_timeout_s", "auth_timeout_s"), 60)
url, contract, buyer_token, buyer_account, seller_token, seller_account = sys.argv[1:]


async def trade(buyer, seller, size):
    """Trade `size` lots in one batch, and cancel as many. Return the lots that the events and the feed reported."""
    feed = await buyer.subscribe("trades", contract, shared=False)
    bids = await buyer.submit_many([NewOrder(buyer_account, contract, "BUY", "OPEN", 1, 69_000) for _ in range(size)])
    await seller.submit_many([NewOrder(seller_account, contract, "SELL", "OPEN", 1, 70_000) for _ in range(size)])
    await buyer.submit_many([NewOrder(buyer_account, contract, "BUY", "OPEN", 1, 70_000) for _ in range(size)])
    await buyer.send_many([Modify(buyer_account, bid.order_id, price=69_010) for bid in bids])
    await buyer.send_many([Cancel(buyer_account, bid.order_id) for bid in bids])
    bought = cancelled = published = 0
    while cancelled < size:
        event = await anext(buyer.events)
        if isinstance(event, TradeEvent):
            bought += event.volume
        elif isinstance(event, OrderEvent) and event.status == "Cancelled":
            cancelled += 1
    while published < size and not buyer.reconnects:
        message = await anext(feed)
        published += sum(public.volume for public in message.trades)
    return [bought, published]


async def main():
    seen = {"client": qaexchange.__file__, "lots": [], "reconnects": 0}
    async with TrioClient([url], timeout_s=60) as buying, TrioClient([url], timeout_s=60) as selling:
        buying.use_token(buyer_token)
        selling.use_token(seller_token)
        for packed in (False, True):
            settings = SocketSettings(packed=packed, **PATIENT)
            async with buying.open_socket(settings) as buyer, selling.open_socket(settings) as seller:
                await buyer.subscribe_orderbook(contract)
                await buyer.subscribe("tick", contract)
                await buyer.subscribe("last_price", contract)
                for size in (1, 2, 30):
                    seen["lots"].append(await trade(buyer, seller, size))
                await buyer.query_account(buyer_account)
                await seller.query_orders(seller_account)
                seen["reconnects"] += buyer.reconnects + seller.reconnects
    print(json.dumps(seen))


trio.run(main)
