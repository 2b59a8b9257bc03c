"""Rate limits: the token buckets, and their effect on real connections."""

from __future__ import annotations

from pathlib import Path

import pytest
from websockets.exceptions import InvalidStatus
from websockets.trio.client import connect

from api.access.limits.defaults import BUCKETS_MAX
from api.access.limits.rate import Bucket, Buckets, CachedResponse, Rates
from api.base.schemas.trading import Units
from api.socket_backend.requests import CancelOrder, ModifyOrder, SubmitOrder
from api.ws.throttle import charge
from tests.api.exchange import COPPER, client, exchange, order
from tests.api.sockets import Trader


class Time:
    def __init__(self) -> None:
        self.s = 0.0

    def __call__(self) -> float:
        return self.s


def test_a_bucket_begins_full_and_fills_at_its_rate() -> None:
    time = Time()
    bucket = Bucket(10, time)
    assert [bucket.take() for _ in range(20)] == [0.0] * 20
    assert bucket.take() == pytest.approx(0.1)
    time.s = 0.1
    assert (bucket.take(), bucket.take() > 0) == (0.0, True)
    time.s = 1000
    assert (bucket.take(), bucket.remaining, bucket.reset_s) == (0.0, 19, 1)


def test_a_rejected_request_takes_no_tokens() -> None:
    time = Time()
    bucket = Bucket(1, time)
    bucket.take(2)
    for _ in range(100):
        assert bucket.take() > 0
    time.s = 1
    assert bucket.take() == 0.0


def test_a_batch_above_the_size_waits_for_a_full_bucket_and_leaves_a_debt() -> None:
    time = Time()
    bucket = Bucket(10, time)
    assert bucket.take(50) == 0.0
    assert bucket.take() == pytest.approx(3.1)
    time.s = 3.1
    assert bucket.take() == 0.0


def test_rate_zero_is_no_limit() -> None:
    bucket = Bucket(0, Time())
    assert all(bucket.take(1_000) == 0.0 for _ in range(1_000))
    assert bucket.headers() == {}


def test_a_cached_response_is_rebuilt_when_it_expires() -> None:
    time = Time()
    kept = CachedResponse(0.5, time)
    made = iter((b"first", b"second"))
    answers = []
    for time.s in (0.0, 0.4, 0.5, 0.9):
        answers.append(kept.get(lambda: next(made)))
    assert answers == [b"first", b"first", b"second", b"second"]


@pytest.mark.integration
def test_the_least_recently_used_bucket_is_evicted() -> None:
    buckets = Buckets("requests", 1, Time())
    first = buckets.of("0")
    for number in range(1, BUCKETS_MAX):
        buckets.of(str(number))
    assert buckets.of("0") is first
    second = buckets.of("1")
    buckets.of("one more")
    assert buckets.of("0") is first and buckets.of("1") is second


def test_every_order_can_be_modified_and_cancelled_at_the_full_rate() -> None:
    time = Time()
    rates = Rates(requests=1, address_requests=1, socket_requests=1, orders=100, now_s=time)
    quote = SubmitOrder(
        account_id="A", instrument_id="cu2701", direction="BUY", offset="OPEN", volume=1, price=Units(700_000_000)
    )
    change = ModifyOrder(account_id="A", order_id="O1", volume=2)
    cancel = CancelOrder(account_id="A", order_id="O1")
    for _ in range(1_000):
        for message in ([quote] * 10, [change, cancel] * 10):
            assert charge(rates, "U", message) == {}
        time.s += 0.1
    time.s += 2
    assert charge(rates, "U", [cancel] * 400) == {}, "two seconds' worth of tokens"
    refusals = charge(rates, "U", [quote, cancel, cancel])
    assert {kind: error.body.details["retry_after_ms"] for kind, error in refusals.items()} == {CancelOrder: 11}


async def test_user_requests_are_limited_and_headers_report_the_remainder(tmp_path: Path) -> None:
    async with exchange(tmp_path, requests_per_second=0.02) as cluster:  # the bucket holds one token
        node = await cluster.leader()
        alice, _ = await node.add_trader("alice")
        bob, _ = await node.add_trader("bob")
        async with client(node, alice) as http, client(node, bob) as other:
            first = await http.get("/api/auth/me")
            assert (first.status_code, first.headers["RateLimit-Limit"]) == (200, "1")
            assert (first.headers["RateLimit-Remaining"], first.headers["RateLimit-Reset"]) == ("0", "50")
            second = await http.get("/api/auth/me")
            error = second.json()["error"]
            assert (second.status_code, error["name"], error["outcome"]) == (429, "TOO_MANY_REQUESTS", "not_executed")
            assert 1 <= int(second.headers["Retry-After"]) <= 51 and error["retry"] == "after_ms"
            assert (await other.get("/api/auth/me")).status_code == 200
            assert (await http.get("/readyz")).status_code == 200


async def test_unauthenticated_clients_are_limited_by_address(tmp_path: Path) -> None:
    async with exchange(tmp_path, address_requests_per_second=0.02) as cluster:
        node = await cluster.leader()
        alice, _ = await node.add_trader("alice")
        async with client(node) as http, client(node, alice) as inside:
            assert (await http.get("/api/time")).status_code == 200  # public node routes are exempt
            body = {"username": "carol", "password": "correct horse"}
            assert (await http.post("/api/auth/login", json=body)).status_code == 401
            assert (await http.post("/api/auth/login", json=body)).status_code == 429
            assert (await inside.get("/api/auth/me")).status_code == 200


async def test_rejected_requests_are_charged_and_probes_are_exempt(tmp_path: Path) -> None:
    async with exchange(tmp_path, requests_per_second=0.02, address_requests_per_second=0.02) as cluster:
        node = await cluster.leader()
        alice, _ = await node.add_trader("alice")
        bob, _ = await node.add_trader("bob")
        async with client(node) as http, client(node, alice) as inside, client(node, bob) as other:
            forged = {"Authorization": inside.headers["Authorization"][:-4] + "AAAA"}
            answers = [await http.get(path, headers=forged) for path in ("/api/auth/me", "/api/auth/me?nonsense=1")]
            assert [answer.status_code for answer in answers] == [401, 429]
            assert (await http.post("/admin/history/day", json={}, headers=forged)).status_code == 429
            with pytest.raises(InvalidStatus) as refused:
                async with connect(node.ws_url, additional_headers=forged, proxy=None):
                    pass
            assert refused.value.response.status_code == 429
            assert [(await inside.get("/admin/users")).status_code for _ in range(2)] == [403, 429]
            assert (await other.get("/api/auth/me")).status_code == 200
            for path in ("/livez", "/readyz", "/health", "/api/cluster", "/metrics"):
                assert (await http.get(path, headers=forged)).status_code == 200


async def test_socket_requests_are_limited_per_user(tmp_path: Path) -> None:
    async with exchange(tmp_path, socket_requests_per_second=0.02) as cluster:  # the bucket holds one token
        node = await cluster.leader()
        alice, hers = await node.add_trader("alice")
        async with Trader.connect(node, alice) as trader, Trader.connect(node, alice) as other:
            question = {"type": "query_account", "account_id": hers}
            assert (await trader.ask(**question))["success"]
            subscription = {"type": "subscribe", "channels": ["tick"], "instruments": [COPPER]}
            refused = [await trader.ask(**message) for message in (question, subscription)]
            refused.append(await other.ask(type="unsubscribe", channels=["tick"]))
            await trader.send({"type": "auth", "token": node.token(alice)})
            refused.append(await trader.next("auth_response"))
            for reply in refused:
                assert (reply["success"], reply["error"]["code"]) == (False, 9004), reply
                assert reply["error"]["details"]["retry_after_ms"] > 0
            assert (await trader.ask(type="submit_order", **order(hers)))["success"]
            assert (await trader.ask(type="ping"))["type"] == "pong"


async def test_orders_of_a_user_are_limited_on_rest_and_sockets_together(tmp_path: Path) -> None:
    async with exchange(tmp_path, orders_per_second=0.02) as cluster:  # the bucket holds one token
        node = await cluster.leader()
        alice, hers = await node.add_trader("alice")
        async with client(node, alice) as http, Trader.connect(node, alice) as trader:
            assert (await trader.ask(type="submit_order", **order(hers)))["success"]
            refused = await trader.ask(type="submit_order", **order(hers))
            assert refused["error"]["name"] == "TOO_MANY_REQUESTS"
            assert refused["error"]["details"]["retry_after_ms"] > 0
            assert (await http.post("/api/order/submit", json=order(hers))).status_code == 429
            batch = {"account_id": hers, "orders": [{k: v for k, v in order("").items() if k != "account_id"}] * 2}
            assert (await http.post("/api/order/batch", json=batch)).status_code == 429
            cancelled = await trader.ask(type="cancel_all", account_id=hers)
            assert (cancelled["success"], cancelled["data"]["count"]) == (True, 1)
            again = await trader.ask(type="cancel_all", account_id=hers)
            assert (again["type"], again["error"]["name"]) == ("order_response", "TOO_MANY_REQUESTS")
            cancels = {"account_id": hers, "order_ids": ["O0000000001"]}
            assert (await http.post("/api/order/batch-cancel", json=cancels)).status_code == 429
