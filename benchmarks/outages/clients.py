"""The measured clients, each in a process of its own, with the default settings of the release on its path.

A client prints the monotonic time of every acknowledged order or, if it only listens, of every quote.
"""

from __future__ import annotations

import queue
import shutil
import subprocess
import sys
import time
from collections.abc import Callable
from contextlib import AsyncExitStack, suppress
from datetime import datetime
from functools import partial
from itertools import count
from pathlib import Path
from typing import Any, Final

import msgspec
import trio

from qaexchange import NewOrder, OutcomeUnknown, SyncClient, TrioClient, Unavailable

INSTRUMENT: Final = "SHFE.cu2701"
PRICE: Final = 69_000
PASSWORD: Final = "a benchmark's password"
PAUSE_S: Final = 0.05  # between two orders
PAGE_PAUSE_MS: Final = 100
MARK: Final = "at "


class Job(msgspec.Struct, frozen=True):
    name: str
    urls: list[str]
    config: str
    user: str
    token: str
    account_id: str
    idle_clients: int

    def order(self) -> NewOrder:
        return NewOrder(self.account_id, INSTRUMENT, "BUY", "OPEN", 1, PRICE, time_condition="IOC")

    def client(self) -> TrioClient:
        client = TrioClient(self.urls)
        client.use_token(self.token)
        return client


def report() -> None:
    print(f"{MARK}{time.monotonic()}", flush=True)


async def sending_socket(job: Job) -> None:
    """Place and cancel orders, which also gives the listeners their quotes."""
    order = msgspec.structs.replace(job.order(), time_condition="GFD")
    async with job.client() as client, client.open_socket() as socket:
        for number in count(1):
            with suppress(OutcomeUnknown, Unavailable):
                await socket.submit(order)
                report()
                if number % 20 == 0:
                    await socket.cancel_all(job.account_id)
            await trio.sleep(PAUSE_S)


async def listening_socket(job: Job) -> None:
    async with job.client() as client, client.open_socket() as socket:
        async for _ in await socket.subscribe("tick", INSTRUMENT):
            report()


async def idle_clients(job: Job) -> None:
    """Hold idle sockets, each with a client of its own."""
    async with AsyncExitStack() as stack:
        for _ in range(job.idle_clients):
            client = await stack.enter_async_context(job.client())
            await stack.enter_async_context(client.open_socket())
        report()
        await trio.sleep_forever()


async def trio_rest(job: Job) -> None:
    async with job.client() as client:
        while True:
            with suppress(OutcomeUnknown, Unavailable):
                await client.submit(job.order())
                report()
            await trio.sleep(PAUSE_S)


def blocking_rest(job: Job) -> None:
    with SyncClient(job.urls) as client:
        client.use_token(job.token)
        while True:
            with suppress(OutcomeUnknown, Unavailable):
                client.submit(job.order())
                report()
            time.sleep(PAUSE_S)


async def through_local_proxy(trade: Callable[[Job], None], job: Job) -> None:
    from node.host.config.loader import load_config
    from node.ops.local.leader_proxy import LocalLeaderProxy

    async with trio.open_nursery() as nursery:
        port = await nursery.start(LocalLeaderProxy(load_config(Path(job.config)), port=0).run)
        await trio.to_thread.run_sync(trade, msgspec.structs.replace(job, urls=[f"http://127.0.0.1:{port}"]))


def web_page(job: Job, *, trades: bool) -> None:
    from playwright.sync_api import sync_playwright

    def on_response(response: Any) -> None:
        if response.ok and response.url.endswith("/api/order/submit") and response.request.method == "POST":
            report()

    def on_frame(frame: str | bytes) -> None:
        if not trades and '"type":"orderbook' in str(frame):
            report()

    flags = ["--disable-gpu", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"]
    with sync_playwright() as playwright:
        browser = playwright.chromium.launch(executable_path=shutil.which("chromium"), args=flags)
        page = browser.new_page(viewport={"width": 1366, "height": 900}, locale="en-US")
        page.set_default_timeout(0)
        page.on("response", on_response)
        page.on("websocket", lambda socket: socket.on("framereceived", on_frame))
        page.add_init_script(f"sessionStorage.setItem('token', '{job.token}')")
        page.goto(f"{job.urls[0]}/#/trade/{INSTRUMENT}")
        page.locator("#price").fill(str(PRICE))
        while not trades:
            page.wait_for_timeout(60_000)
        while True:
            page.locator("button.buy").dispatch_event("click")  # the page ignores it until the last order is answered
            page.wait_for_timeout(PAGE_PAUSE_MS)


def tqsdk(job: Job) -> None:
    from examples.tqsdk_strategy import point_tqsdk_at

    point_tqsdk_at(job.urls[0].removeprefix("http://"))
    from tqsdk import TqApi, TqAuth, TqKq, connect  # type: ignore[import-not-found]

    # From 19:00 to 19:30 in China, TqSdk takes a lost connection for its vendor's maintenance, and raises.
    connect._cst_now = lambda: datetime(2027, 1, 4, 12)
    api = TqApi(TqKq(), auth=TqAuth(job.user, job.token))
    while True:
        order = api.insert_order(INSTRUMENT, "BUY", "OPEN", 1, PRICE, advanced="FAK")
        give_up_at = time.time() + 1  # TqSdk never resends a lost order
        while not order.exchange_order_id and api.wait_update(deadline=give_up_at):
            pass
        if order.exchange_order_id:
            report()
        time.sleep(PAUSE_S)


def quickfix(job: Job) -> None:
    from benchmarks import quickfix as stock
    from chaos.workload.fix_initiator import encode, now
    from node.cli.trading.fix import settings
    from node.host.config.loader import load_config

    folder = Path(job.config).parent
    text = settings(load_config(Path(job.config)), job.user)
    (folder / "fix.cfg").write_text(text.replace("=FIX44.xml", f"={stock.DICTIONARY}"), "utf-8")
    command = [stock.build_initiator(folder), "fix.cfg", stock.DICTIONARY, job.token]
    engine = subprocess.Popen(command, cwd=folder, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    assert engine.stdin is not None and engine.stdout is not None
    number = 0
    for line in engine.stdout:
        is_acknowledged = b"\x01150=0\x01" in line
        if is_acknowledged:
            report()
        if line.startswith(b"logon") or (is_acknowledged and b"\x0111=o%d\x01" % number in line):
            time.sleep(PAUSE_S)
            number += 1
            terms = [(54, 1), (38, 1), (40, 2), (44, PRICE), (59, 3)]
            engine.stdin.write(encode([(35, "D"), (11, f"o{number}"), (55, "cu"), (60, now()), (77, "O"), *terms]))
            engine.stdin.write(b"\n")
            engine.stdin.flush()


async def through_ctp_front(job: Job) -> None:
    from api.ctp.front.server import Front
    from api.ctp.front.settings import FrontSettings

    listeners = await trio.open_tcp_listeners(0, host="127.0.0.1")
    async with job.client() as client, trio.open_nursery() as nursery:
        nursery.start_soon(Front(client, FrontSettings()).serve, listeners)
        await trio.to_thread.run_sync(_ctp_program, job, f"tcp://127.0.0.1:{listeners[0].socket.getsockname()[1]}")


def _ctp_program(job: Job, front: str) -> None:
    from api.ctp.front.frames import QUICK
    from api.ctp.library import launch
    from benchmarks.ctp import VERSION
    from benchmarks.ctp_program import Callback, Program

    callbacks: queue.SimpleQueue[Callback] = queue.SimpleQueue()
    program = Program(launch.libraries() / f"{VERSION}.so", VERSION, "Trader", Path(job.config).parent, callbacks.put)
    program.start(front, mode=QUICK)
    exchange, code = INSTRUMENT.split(".")
    number = 1
    while True:
        callback = callbacks.get()
        has_ended = callback.row.get("OrderRef") == str(number) and callback.row.get("OrderStatus") == "5"
        if has_ended and callback.row["OrderSysID"].strip():
            report()
        if callback.name == "OnFrontConnected":
            program.call("ReqUserLogin", {"UserID": job.user, "Password": PASSWORD})
        elif has_ended or callback.name in ("OnRspUserLogin", "OnRspOrderInsert"):
            time.sleep(PAUSE_S)
            number += 1
            program.call("ReqOrderInsert", {
                "InstrumentID": code, "ExchangeID": exchange, "OrderRef": str(number), "Direction": "0",
                "CombOffsetFlag": "0", "OrderPriceType": "2", "TimeCondition": "1", "VolumeCondition": "1",
                "LimitPrice": PRICE, "VolumeTotalOriginal": 1,
            })  # fmt: skip


PROGRAMS: Final[dict[str, Callable[[Job], object]]] = {
    "socket": partial(trio.run, sending_socket),
    "listener": partial(trio.run, listening_socket),
    "idle-clients": partial(trio.run, idle_clients),
    "rest": blocking_rest,
    "trio-rest": partial(trio.run, trio_rest),
    "proxy": partial(trio.run, through_local_proxy, blocking_rest),
    "page": partial(web_page, trades=True),
    "page-quotes": partial(web_page, trades=False),
    "ctp": partial(trio.run, through_ctp_front),
    "quickfix": quickfix,
    "tqsdk": partial(trio.run, through_local_proxy, tqsdk),
}

if __name__ == "__main__":
    given = msgspec.json.decode(sys.stdin.buffer.read(), type=Job)
    PROGRAMS[given.name](given)
