"""The examples in the client's README run unmodified, in order, against a real node."""

from __future__ import annotations

import asyncio
import re
from pathlib import Path

import trio

import qaexchange
from tests.api.exchange import Node

README = Path(qaexchange.__file__).parents[2] / "README.md"


async def test_the_readme_examples_run(node: Node) -> None:
    examples = re.findall(r"```python\n(.*?)```", README.read_text(), re.DOTALL)
    assert len(examples) == 5
    for example in examples:
        here = re.sub(r"http://127\.0\.0\.1:810\d", node.url, example)
        with trio.fail_after(100):
            await trio.to_thread.run_sync(exec, compile(here, README.name, "exec"), {})
    (account,) = node.machine.accounts.values()
    assert len(account.orders) == 4 and not account.live


async def test_the_book_loop_sees_the_first_and_the_last_change(node: Node) -> None:
    names = {}
    exec(re.search(r"async def follow\(.*?(?=```)", README.read_text(), re.DOTALL)[0], names)
    alice, account = await node.add_trader("alice")
    depths = []

    async def main() -> None:
        async with asyncio.timeout(60), qaexchange.AsyncClient([node.url], timeout_s=60) as client:
            client.use_token(node.token(alice))
            socket = await client.open_socket()

            async def react(book) -> None:
                depths.append(len(book.bids))
                if book.bids:
                    await socket.unsubscribe_orderbook(book.instrument_id)
                    return
                await socket.submit(qaexchange.NewOrder(account, "cu", "BUY", "OPEN", 1, 69_000))
                while not book.bids:  # the last change arrives while the loop is busy
                    await book.changed()

            book = await socket.subscribe_orderbook("cu")
            while not book.ready:  # the first one arrives before it starts
                await book.changed()
            await names["follow"](book, react)

    await trio.to_thread.run_sync(asyncio.run, main())
    assert depths == [0, 1]
