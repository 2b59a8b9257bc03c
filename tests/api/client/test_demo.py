"""The demo traders on a real cluster."""

from __future__ import annotations

import random
import stat
from functools import partial
from types import SimpleNamespace

import pytest
import trio

from node.host.config.loader import DemoConfig
from node.host.errors import SecretsError
from node.ops.local import demo
from node.ops.local.demo import (
    LATENCIES_KEPT,
    LOTS_HELD_MAX,
    DemoStats,
    DemoTraders,
    demo_secret,
    password_of,
    run_demo,
)
from qaexchange import TrioClient
from tests.api.client.real import CU, running, until

SETTINGS = DemoConfig(traders=3, orders_per_second=300, seed=3)
FIFTH = "INE.sc2701"  # one more than the demo trades at a time


def test_the_secret_is_created_once_with_owner_only_access(tmp_path):
    secret = demo_secret(tmp_path / "demo.json")
    assert demo_secret(tmp_path / "demo.json") == secret
    assert stat.S_IMODE((tmp_path / "demo.json").stat().st_mode) == 0o600
    assert demo_secret(tmp_path / "other.json") != secret


def test_passwords_differ_by_trader_and_by_cluster_and_fit_bcrypt():
    made = [password_of(secret, name) for secret in (b"one", b"two") for name in ("demo1", "demo2")]
    assert len(set(made)) == 4
    assert all(8 <= len(password) <= 72 for password in made)


@pytest.mark.parametrize("content", [b"", b"{}", b'{"secret": 1}', b"\xff"])
def test_an_unreadable_secret_names_its_file(tmp_path, content):
    path = tmp_path / "demo.json"
    path.write_bytes(content)
    with pytest.raises(SecretsError, match=str(path)):
        demo_secret(path)


@pytest.mark.parametrize("simulated", [True, False])
def test_traders_ignore_far_orders_that_a_stopped_market_leaves_behind(simulated):
    terms = SimpleNamespace(instrument_id=CU, simulated=simulated, price_tick=1, lower_limit=6_300, upper_limit=7_700)
    bid, ask = SimpleNamespace(price=6_300), SimpleNamespace(price=7_700)
    market = demo._Market(terms, 7_000, SimpleNamespace(best_bid=bid, best_ask=ask, last_price=7_000))
    trader = demo._Trader([], "demo1", "", 1.0, DemoStats(), random.Random(1), None)
    assert all(6_900 < trader._decide(market).price < 7_100 for _ in range(200))


def test_statistics_are_bounded_and_report_rate_and_latency():
    figures = DemoStats()
    assert figures.latency_ms(0.5) is None and figures.rate(0.0) == 0
    for n in range(3 * LATENCIES_KEPT):
        figures.note(n / 100, 0.002)
    assert figures.acknowledged == 3 * LATENCIES_KEPT
    assert len(figures.latencies_s) == LATENCIES_KEPT
    assert figures.latency_ms(0.99) == 2.0
    assert 95 < figures.rate(3 * LATENCIES_KEPT / 100) < 105


HELD_MAX = 10 * LOTS_HELD_MAX


@pytest.mark.integration
async def test_traders_stay_within_limits_reuse_accounts_and_follow_the_market(tmp_path, monkeypatch):
    async with running(tmp_path, 1) as cluster:
        secret = demo_secret(tmp_path / "demo.json")
        accounts = set()
        for _ in range(2):
            figures = DemoStats()
            async with trio.open_nursery() as nursery:
                nursery.start_soon(_run, cluster.urls, secret, figures)
                await until(lambda: figures.trading == SETTINGS.traders and figures.acknowledged > 400)  # noqa: B023
                nursery.cancel_scope.cancel()
            assert_no_error_but_for_want_of_time(figures)
            assert figures.latency_ms(0.5) is not None
            async with TrioClient(cluster.urls) as client:
                traded = 0
                for number in range(1, SETTINGS.traders + 1):
                    await client.login(f"demo{number}", password_of(secret, f"demo{number}"))
                    (account,) = await client.accounts()
                    accounts.add(account.account_id)
                    assert account.available > 0
                    traded += (await client.trades(account.account_id)).total
                    for position in await client.positions(account.account_id):
                        assert position.volume_long <= HELD_MAX
                        assert position.volume_short <= HELD_MAX
                assert traded > 0
        assert len(accounts) == SETTINGS.traders
        monkeypatch.setattr(demo, "REFRESH_S", 0.2)
        figures = DemoStats()
        async with TrioClient(cluster.urls) as client, trio.open_nursery() as nursery:
            nursery.start_soon(_run, cluster.urls, secret, figures)
            await until(lambda: figures.trading == SETTINGS.traders)
            await client.login("admin", cluster.nodes.administrator_password or "")
            assert not (await client.orderbook(FIFTH)).bids
            await client.set_instrument_status(CU, "suspended")  # stands in for expiry
            while not (await client.orderbook(FIFTH)).bids:  # noqa: ASYNC110 (a cluster has no trio.Event)
                await trio.sleep(0.05)
            nursery.cancel_scope.cancel()


@pytest.mark.integration
async def test_the_traders_keep_to_the_preferred_contracts(tmp_path):
    async with running(tmp_path, 1) as cluster, TrioClient(cluster.urls) as client, trio.open_nursery() as nursery:
        figures = DemoStats()
        run = partial(run_demo, cluster.urls, SETTINGS, b"secret", figures, rng=random.Random(1))
        nursery.start_soon(partial(run, preferred=lambda: [FIFTH]))
        await until(lambda: figures.acknowledged > 50)
        await client.login("admin", cluster.nodes.administrator_password or "")
        books = {one.instrument_id: await client.orderbook(one.instrument_id) for one in await client.instruments()}
        assert [name for name, book in books.items() if book.seq] == [FIFTH]
        nursery.cancel_scope.cancel()


def assert_no_error_but_for_want_of_time(figures: DemoStats) -> None:
    """Allow only timeouts: on a busy machine a login may miss its deadline, and is then counted and retried."""
    assert figures.errors == 0 or "no answer before the deadline" in figures.last_error, figures.last_error


async def _run(urls: list[str], secret: bytes, figures: DemoStats) -> None:
    await run_demo(urls, SETTINGS, secret, figures, rng=random.Random(SETTINGS.seed))


@pytest.mark.integration
async def test_forbidden_self_funding_is_reported_and_retried(tmp_path):
    async with running(tmp_path, 1, accounts={"self_service_funding": False}, demo={"traders": 1}) as cluster:
        traders = DemoTraders(cluster.nodes.config)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(traders.run)
            await until(lambda: traders.figures.errors >= 2)
            nursery.cancel_scope.cancel()
        assert "permission DepositWithdraw" in traders.lines()[-1]


@pytest.mark.integration
async def test_a_trader_survives_a_restart_of_the_only_node(tmp_path):
    async with running(tmp_path, 1, demo={"traders": 1, "orders_per_second": 100}) as cluster:
        traders = DemoTraders(cluster.nodes.config)
        figures = traders.figures
        async with trio.open_nursery() as nursery:
            nursery.start_soon(traders.run)
            await until(lambda: figures.acknowledged > 10)
            cluster.nodes.kill(cluster.leader)
            cluster.nodes.start(cluster.leader)
            before = figures.acknowledged
            figures.failing["demo1"] = "no leader"  # a quick restart causes no error
            assert traders.lines()[-1] == "last error: no leader"
            await until(lambda: figures.acknowledged > before + 10 and len(traders.lines()) == 1)
            nursery.cancel_scope.cancel()


@pytest.mark.integration
async def test_traders_follow_and_report_a_leader_change(tmp_path):
    async with running(tmp_path, 3, demo={"traders": 2, "orders_per_second": 100}) as cluster:
        traders = DemoTraders(cluster.nodes.config)
        figures = traders.figures
        async with trio.open_nursery() as nursery:
            nursery.start_soon(traders.run)
            await until(lambda: figures.trading == 2 and figures.acknowledged > 50)
            cluster.nodes.kill(cluster.leader)
            before = figures.acknowledged
            await until(lambda: figures.reconnects >= 2 and figures.acknowledged > before + 50)
            assert_no_error_but_for_want_of_time(figures)
            (line,) = traders.lines()
            assert line.startswith("demo traders: 2 trading") and f"{figures.errors} errors" in line
            nursery.cancel_scope.cancel()
