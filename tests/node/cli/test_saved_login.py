"""A saved login lasts while it is in use, and `logout` claims only what it has done."""

# ruff: noqa: F811 (imported fixtures)

import pytest
import trio

from node.cli import credentials
from node.cli.trading.async_client import trio_client_like
from node.host.config.loader import load_config
from qaexchange import TrioClient, Unauthenticated
from tests.api.client.test_token_renewal import HOUR_NS, alice  # noqa: F401
from tests.api.exchange import PASSWORD
from tests.node.cli.test_client_commands import node, typed  # noqa: F401


async def test_a_logout_with_an_expired_login_fails_and_its_advice_works(typed, node, alice):
    await typed("login alice", piped=PASSWORD)
    node.clock.offset_ns += 25 * HOUR_NS
    async with TrioClient([node.url]) as forgotten:
        forgotten.use_token(node.token(alice))
        await typed("logout", status=1, says="no session was revoked")
        assert credentials.load(load_config(None)) is None
        await typed("login alice", piped=PASSWORD)
        await typed("logout", says="Logged out on all nodes")
        with pytest.raises(Unauthenticated):
            await forgotten.me()


async def test_a_login_that_is_used_every_day_lasts_thirty_days(typed, node, alice):
    await typed("login alice", piped=PASSWORD)
    for hours in [8, *[23] * 30]:
        node.clock.offset_ns += hours * HOUR_NS
        await typed("whoami", says="alice")
    node.clock.offset_ns += 23 * HOUR_NS
    await typed("whoami", status=1, says="run `qaexchange login`")


@pytest.mark.parametrize("logs_in_again", [False, True])
async def test_a_running_command_does_not_bring_back_its_login(typed, node, alice, logs_in_again):
    await typed("login alice", piped=PASSWORD)
    config = load_config(None)
    with credentials.connected(None) as running:
        first = running.token
        credentials.forget(config)
        if logs_in_again:
            await typed("login alice", piped=PASSWORD)
        saved = credentials.load(config)
        node.clock.offset_ns += 13 * HOUR_NS
        await trio.to_thread.run_sync(running.me)
        assert running.token != first
    assert credentials.load(config) == saved


async def test_a_command_that_runs_for_hours_renews_the_saved_login(typed, node, alice):
    await typed("login alice", piped=PASSWORD)
    with credentials.connected(None) as client:
        async with trio_client_like(client) as watching:
            node.clock.offset_ns += 8 * HOUR_NS
            await watching.me()
    node.clock.offset_ns += 23 * HOUR_NS
    await typed("whoami", says="alice")


async def test_login_and_logout_say_when_the_variable_is_in_the_way(typed, node, alice, monkeypatch):
    async with TrioClient([node.url]) as owner:
        owner.use_token(node.token(alice))
        monkeypatch.setenv(credentials.TOKEN, (await owner.create_key("desk")).key)
    await typed("logout", status=1, says="$QAEXCHANGE_TOKEN was not revoked")
    await typed("login alice", piped=PASSWORD, says="Commands use $QAEXCHANGE_TOKEN instead")
    await typed("logout", status=1, says="unset $QAEXCHANGE_TOKEN")
    assert credentials.load(load_config(None)) is not None
