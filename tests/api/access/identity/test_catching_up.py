"""A node judges a credential only when it has caught up with the log."""

from unittest import mock

import pytest
import trio

from consensus.errors import NotLeader
from node.exchange.commands import EndKey
from tests.api.access.identity.replaying import (
    ACCEPTED,
    REJECTED,
    RETRY,
    WAYS,
    by_auth_message,
    by_diff_handshake,
    by_handshake,
    by_stale_read,
    by_write,
    replaying_up_to,
    restart_and_elect,
)
from tests.api.access.identity.test_api_keys import make_key
from tests.api.exchange import exchange


async def test_a_restarted_leader_judges_no_key_by_its_old_state(tmp_path, server):
    async with exchange(tmp_path, public_market_data=False) as cluster:
        node = await cluster.leader()
        await node.raise_rules()
        user_id, account_id = await node.add_trader("alice")
        revoked = await make_key(node, "old", scopes=["trade"])
        before_revocation = node.machine.index
        await node.apply(EndKey(user_id, revoked.split("_")[2]))
        valid = await make_key(node, "new", scopes=["trade"])
        verdicts = {}

        async def attempt(way, key):
            verdicts[way.__name__, key] = await way(node, key, account_id)

        async with trio.open_nursery() as nursery:
            with replaying_up_to(before_revocation):
                node = await restart_and_elect(cluster)
                for way in WAYS:
                    nursery.start_soon(attempt, way, revoked)
                    nursery.start_soon(attempt, way, valid)
                await trio.sleep(0.3)

        assert [way for (way, key), verdict in verdicts.items() if (key, verdict) == (revoked, ACCEPTED)] == []
        assert [way for (way, key), verdict in verdicts.items() if (key, verdict) == (valid, REJECTED)] == []
        await cluster.leader()
        assert [await way(node, valid, account_id) for way in WAYS] == [ACCEPTED] * len(WAYS)
        assert [await way(node, revoked, account_id) for way in WAYS] == [REJECTED] * len(WAYS)


async def test_a_replaced_leader_does_not_call_an_unknown_key_invalid(node):
    await node.raise_rules()
    user_id, account_id = await node.add_trader("alice")
    issued_by_successor = f"qxk_{user_id}_{'0' * 12}_{'A' * 32}"
    with mock.patch.object(node.replica, "read_now", side_effect=NotLeader(None, 9)):
        for way in (by_write, by_auth_message, by_handshake, by_diff_handshake):
            assert await way(node, issued_by_successor, account_id) == RETRY, way.__name__


@pytest.mark.integration
async def test_a_leader_that_lost_its_followers_still_serves_stale_reads(tmp_path):
    async with exchange(tmp_path, 3) as cluster:
        node = await cluster.leader()
        user_id, account_id = await node.add_trader("alice")
        for follower in await cluster.followers():
            await cluster.stop(follower.name)
        while node.replica.status().can_commit:  # noqa: ASYNC110 (no event tells it)
            await trio.sleep(0.01)
        assert await by_stale_read(node, node.token(user_id), account_id) == ACCEPTED
