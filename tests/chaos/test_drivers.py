"""The workload's drivers report correct results through reconnections and retries."""

from __future__ import annotations

import random
import ssl
from decimal import Decimal
from functools import partial
from pathlib import Path
from typing import Any, cast

import pytest
import trio

from api.transport.http.unavailable import serve_unavailable
from chaos.checkers.diff_copies import DiffCopies
from chaos.records.history import History, Pushed, read
from chaos.workload import python_client
from chaos.workload.diff_socket import DiffSocket
from chaos.workload.plain_http import PlainHttp
from chaos.workload.plain_socket import PlainSocket
from consensus.errors import Overloaded
from node.ops.local.ports import free_ports
from qaexchange import Rejected
from qaexchange.websocket.stream import PrivateEvents
from qaexchange.websocket.wire import Reset
from tests.api.exchange import exchange, order

pytestmark = pytest.mark.integration


async def test_client_socket_resumes_its_stream_after_reconnecting(tmp_path: Path) -> None:
    async with exchange(tmp_path / "nodes") as cluster:
        node = await cluster.leader()
        user_id, account_id = await node.add_trader("ada")
        with History.create(tmp_path / "history.jsonl") as history:
            async with python_client.client([node.url], node.token(user_id), random.Random(1), 60.0) as client:
                driver = python_client.ClientSocket(client, history, "ada")
                async with trio.open_nursery() as nursery:
                    await nursery.start(driver.run)
                    with trio.fail_after(100):
                        for number in range(10):
                            terms = order(account_id, client_order_id=f"o{number}", price=Decimal(70_000))
                            assert (await driver.ask("submit", terms, ""))["outcome"] == "ok"
                            await driver.reconnect()
                    nursery.cancel_scope.cancel()
    assert dense(tmp_path / "history.jsonl")


@pytest.mark.parametrize(
    ("action", "outcome"), [("submit", "fail"), ("deposit", "fail"), ("modify", "unknown"), ("cancel", "unknown")]
)
async def test_rejection_after_a_lost_attempt_is_final_only_for_idempotent_requests(action: str, outcome: str) -> None:
    async def refused() -> None:
        error = Rejected("the order is finished", code=3003)
        error.after_unknown = True
        raise error

    assert (await python_client._result(action, refused()))["outcome"] == outcome


async def test_read_from_a_starting_node_is_retried() -> None:
    async with trio.open_nursery() as nursery:
        port = await nursery.start(partial(serve_unavailable, "n1 begins", host="127.0.0.1", port=0))
        async with PlainHttp([f"http://127.0.0.1:{port}"], "a token", random.Random(1), 0.5) as client:
            told = await client.ask("read_account", {"account_id": "ACC_1"}, "leader")
        nursery.cancel_scope.cancel()
    assert told["outcome"] == "fail"
    assert "n1 begins" in told["error"]


def test_stream_start_precedes_events_received_while_connecting(tmp_path: Path) -> None:
    class Opened:
        """A socket that connected at event 5 and has received two more events since."""

        url = "http://n1"
        events = PrivateEvents(buffer_max=10)

    Opened.events.start(5)
    for seq in (6, 7):
        Opened.events.take(Reset(event_seq=seq))
    with History.create(tmp_path / "history.jsonl") as history:
        driver: Any = python_client.ClientSocket(cast("Any", None), history, "ada")
        driver._enter(Opened)
        driver._enter(Opened)
    messages = [record.message for _, record in read(tmp_path / "history.jsonl") if isinstance(record, Pushed)]
    assert messages[0]["event_seq"] == 5 and "resume_from" not in messages[0]
    assert messages[1]["resume_from"] == 5


def dense(path: Path) -> bool:
    """Return True if the recorded private events have no gap."""
    seqs = [record.event_seq for _, record in read(path) if isinstance(record, Pushed) and record.event_seq]
    return bool(seqs) and seqs == list(range(seqs[0], seqs[0] + len(seqs)))


async def test_plain_socket_requests_and_stream_survive_reconnections(tmp_path: Path) -> None:
    async with exchange(tmp_path / "nodes") as cluster:
        node = await cluster.leader()
        user_id, account_id = await node.add_trader("ada")
        with History.create(tmp_path / "history.jsonl") as history:
            nobody = f"http://127.0.0.1:{free_ports(1)[0]}"  # a dead address, tried between connections
            trust = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)  # as in a real run, with or without TLS
            client = PlainSocket([node.url, nobody], node.token(user_id), history, "ada", 600.0, trust=trust)
            answers: list[dict[str, Any]] = []

            async def submit(number: int) -> None:
                terms = order(account_id, client_order_id=f"o{number}")
                answers.append(await client.ask("submit", terms, ""))

            async with trio.open_nursery() as nursery:
                await nursery.start(client.run)
                with trio.fail_after(100):  # shorter than the timeout of one lost request
                    for number in range(20):
                        async with trio.open_nursery() as both:
                            both.start_soon(submit, number)
                            both.start_soon(client.reconnect)
                nursery.cancel_scope.cancel()
    assert [answer["outcome"] for answer in answers] == ["ok"] * 20
    assert dense(tmp_path / "history.jsonl")


async def test_partly_executed_batch_is_not_reported_as_failed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Under overload, one order of the batch is admitted each time and the others are rejected."""

    def crowded(_count: int = 1, *, relief: bool = False, insists: bool = False) -> Overloaded | None:
        return None if relief else Overloaded(500, 64, 20, "commands wait for 90 ms here")

    async with exchange(tmp_path / "nodes") as cluster:
        node = await cluster.leader()
        user_id, account_id = await node.add_trader("ada")
        orders = [{**order(account_id, client_order_id=f"o{number}")} for number in range(3)]
        for terms in orders:
            del terms["account_id"]
        with History.create(tmp_path / "history.jsonl") as history:
            client = PlainSocket([node.url], node.token(user_id), history, "ada", 1.0)
            async with trio.open_nursery() as nursery:
                await nursery.start(client.run)
                monkeypatch.setattr(node.replica, "check_admission", crowded)
                told = await client.ask("submit_many", {"account_id": account_id, "orders": orders}, "")
                nursery.cancel_scope.cancel()
        assert len(node.machine.orders) == 1
    assert told["outcome"] == "unknown"


async def test_diff_orders_and_cancels_survive_reconnections(tmp_path: Path) -> None:
    """Each request is sent as the connection breaks, and is found in the next snapshot or resent."""
    async with exchange(tmp_path / "nodes") as cluster:
        node = await cluster.leader()
        user_id, account_id = await node.add_trader("ada")
        nobody = f"http://127.0.0.1:{free_ports(1)[0]}"
        with History.create(tmp_path / "history.jsonl") as history:
            client = DiffSocket([node.url, nobody], node.token(user_id), user_id, account_id, history, "ada", 600.0)
            told: list[dict[str, Any]] = []

            async def trade(number: int) -> None:
                terms = order(account_id, client_order_id=f"o{number}", price=Decimal(69_000))
                placed = await client.ask("submit", terms, "")
                order_id = placed["result"]["order_id"]
                told.extend((placed, await client.ask("cancel", {"account_id": account_id, "order_id": order_id}, "")))

            async with trio.open_nursery() as nursery:
                await nursery.start(client.run)
                with trio.fail_after(100):
                    for number in range(10):
                        async with trio.open_nursery() as both:
                            both.start_soon(trade, number)
                            both.start_soon(client.reconnect)
                    again = await client.ask("cancel", {"account_id": account_id, "order_id": "O0000000001"}, "")
                    funds = await client.ask("read_account", {"account_id": account_id}, "stale")
                nursery.cancel_scope.cancel()
        account = node.machine.accounts[account_id]
    assert [one["outcome"] for one in told] == ["ok"] * 20
    assert len(account.orders) == 10 and not account.live
    assert again["outcome"] == "ok"  # cancelling again still succeeds
    assert funds["result"]["frozen_margin"] == 0
    judge = DiffCopies()
    for line, record in read(tmp_path / "history.jsonl"):
        judge.record(line, record)
    assert judge.violations == []


async def test_diff_driver_reports_the_rejection_reason(tmp_path: Path) -> None:
    async with exchange(tmp_path / "nodes") as cluster:
        node = await cluster.leader()
        user_id, account_id = await node.add_trader("ada")
        with History.create(tmp_path / "history.jsonl") as history:
            client = DiffSocket([node.url], node.token(user_id), user_id, account_id, history, "ada", 60.0)
            async with trio.open_nursery() as nursery:
                await nursery.start(client.run)
                with trio.fail_after(50):
                    terms = order(account_id, client_order_id="o1", offset="CLOSE")
                    told = await client.ask("submit", terms, "")
                nursery.cancel_scope.cancel()
    assert (told["outcome"], told["code"]) == ("fail", 2005)
