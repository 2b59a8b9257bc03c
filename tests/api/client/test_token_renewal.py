"""A client that is in use keeps its login until `login_days`. An unused one does not, and a key stays a key."""

from __future__ import annotations

import random
from types import SimpleNamespace

import pytest
import trio

from api.ctp.front.server import Front
from api.ctp.front.settings import FrontSettings
from qaexchange import SyncClient, TrioClient, access_token, errors
from qaexchange.strategy.listener import Listener
from tests.api.exchange import PASSWORD, exchange

HOUR_NS = 3_600 * 10**9


def follow_clock(monkeypatch, node, error_s=0):
    monkeypatch.setattr(access_token, "time", SimpleNamespace(time=lambda: node.clock.wall_ns() / 1e9 + error_s))


@pytest.fixture
async def alice(node, monkeypatch):
    await node.raise_rules()
    follow_clock(monkeypatch, node)
    return (await node.add_trader("alice"))[0]


@pytest.mark.parametrize("clock_error_hours", [0, -40, 40])
async def test_calls_keep_a_login_to_its_last_day_with_few_renewals(node, alice, monkeypatch, clock_error_hours):
    follow_clock(monkeypatch, node, clock_error_hours * 3_600)
    rng = random.Random(clock_error_hours)
    tokens = set()
    hours = 0
    async with TrioClient([node.url]) as program:
        program.use_token(node.token(alice))
        while hours < 30 * 24:
            await program.me()
            tokens.add(program.token)
            step = rng.randint(1, 11)
            hours += step
            node.clock.offset_ns += step * HOUR_NS
        with pytest.raises(errors.Unauthenticated):
            await program.me()
    assert len(tokens) <= 2 * 30 + 2


async def test_an_unused_client_expires_and_a_key_is_never_replaced(node, alice):
    async with TrioClient([node.url]) as unused, TrioClient([node.url]) as program:
        unused.use_token(node.token(alice))
        key = (await unused.create_key("desk")).key
        program.use_token(key)
        async with program.open_socket():
            for _ in range(2):
                node.clock.offset_ns += 13 * HOUR_NS
                await program.me()
        assert program.token == key
        with pytest.raises(errors.Unauthenticated):
            await unused.me()


async def test_an_open_socket_gets_each_new_token_without_reconnecting(node, alice):
    async with TrioClient([node.url]) as program:
        program.use_token((await program.login("alice", PASSWORD)).token)
        async with program.open_socket() as socket:
            (session,) = [one for one in node.context.hub.sockets if getattr(one, "user_ids", None) == [alice]]
            for _ in range(3):
                expiry = session._caller.expires_s
                node.clock.offset_ns += 13 * HOUR_NS
                with trio.fail_after(60):
                    while session._caller.expires_s == expiry:  # noqa: ASYNC110
                        await trio.sleep(0.01)
            assert socket.reconnects == 0
        assert (await program.me()).user_id == alice


@pytest.mark.parametrize("meanwhile", [None, "another login"])
def test_a_renewal_does_not_undo_a_logout_or_a_login(meanwhile):
    access = access_token.AccessToken()
    access.set("old")
    access.set(meanwhile)
    access.end_renewal("old", "new")
    assert access.text == meanwhile


async def test_a_rejected_password_is_sent_only_once(node, alice):
    async with TrioClient([node.url]) as script, TrioClient([node.url]) as owner:
        await script.login("alice", PASSWORD)
        with pytest.raises(errors.Unauthenticated):
            await script.login("alice", "a typing error")
        assert script.session.can_log_in, "the stored password is still right"
        await owner.login("alice", PASSWORD)
        await owner.change_password(PASSWORD, "seven green lanterns")
        names = []
        for _ in range(10):
            with pytest.raises(errors.Unauthenticated) as rejected:
                await script.me()
            names.append(rejected.value.name)
        assert names.count("LOGIN_FAILED") == 1
        assert (await script.login("alice", "seven green lanterns")).user_id == alice


@pytest.mark.integration
async def test_a_client_that_reads_from_a_follower_renews_and_stays_there(tmp_path, monkeypatch):
    async with exchange(tmp_path, 3) as cluster:
        leader = await cluster.leader()
        alice, _ = await leader.add_trader("alice")
        follower, _ = await cluster.followers()
        while alice not in follower.machine.users:  # noqa: ASYNC110
            await trio.sleep(0.01)
        leader.clock.offset_ns -= 13 * HOUR_NS
        token = leader.token(alice)
        leader.clock.offset_ns += 13 * HOUR_NS
        follow_clock(monkeypatch, leader)
        monkeypatch.setattr("qaexchange.session.RENEWAL_MAX_S", 30)
        async with TrioClient([follower.url], timeout_s=120) as program:
            program.use_token(token)
            await program.with_options(level="stale").me()
            assert program.token != token
            assert program.leader_url == follower.url


async def renewal(node, program):
    token = program.token
    node.clock.offset_ns += 13 * HOUR_NS
    with trio.fail_after(60):
        while program.token == token:  # noqa: ASYNC110
            await trio.sleep(0.01)


async def test_a_live_run_keeps_its_login_while_its_strategy_makes_no_calls(node, alice):
    with SyncClient([node.url]) as program:
        program.use_token(node.token(alice))
        with Listener(program, [], print).running():
            await renewal(node, program)
            await renewal(node, program)
        assert (await trio.to_thread.run_sync(program.me)).user_id == alice


async def test_a_ctp_front_keeps_its_login_while_no_program_uses_it(node, alice, monkeypatch):
    monkeypatch.setattr("api.ctp.front.server.KEEP_ALIVE_S", 0.01)
    async with TrioClient([node.url]) as program, trio.open_nursery() as nursery:
        program.use_token(node.token(alice))
        nursery.start_soon(Front(program, FrontSettings()).serve, await trio.open_tcp_listeners(0, host="127.0.0.1"))
        await renewal(node, program)
        await renewal(node, program)
        assert (await program.me()).user_id == alice
        nursery.cancel_scope.cancel()
