"""A new `notices` feed starts with the recent notices, although the node sends them before its reply."""

from node.exchange.commands import AdjustCash, AdvanceClock
from qaexchange import TrioClient


async def test_a_new_feed_starts_with_the_recent_notices(node):
    await node.raise_rules()
    user_id, account_id = await node.add_trader("ada")
    await node.apply(AdvanceClock(), AdjustCash(account_id, 10_000, "a refund", by=user_id))
    async with TrioClient([node.url], timeout_s=60) as client:
        client.use_token(node.token(user_id))
        async with client.open_socket() as socket:
            feed = await socket.subscribe("notices")
            await socket.query_account(account_id)
            assert [(await anext(feed)).kind for _ in range(len(feed))] == ["cash_adjusted"]
