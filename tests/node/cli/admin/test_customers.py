"""The command line runs a customer with a key that has the scope `manage`."""

import json

from tests.api.access.identity.test_manage_keys import back_end
from tests.api.conftest import node  # noqa: F401 (a fixture)
from tests.node.cli.test_client_commands import typed  # noqa: F401 (a fixture)


async def test_a_key_onboards_and_stops_a_customer(typed, node, monkeypatch):  # noqa: F811
    monkeypatch.setenv("QAEXCHANGE_TOKEN", await back_end(node))
    await typed("user create ada Trader --no-password")
    ada = node.machine.usernames["ada"]
    await typed(f"account open main --for {ada.user_id} --cash 5")
    issued = json.loads(await typed("user issue-key ada app --days 3 --json"))
    assert (list(ada.keys), len(ada.accounts)) == ([issued["key_id"]], 1)
    await typed("user stop ada --reason review")
    assert ada.is_stopped
    monkeypatch.setenv("QAEXCHANGE_TOKEN", node.token(node.machine.usernames["root"].user_id))
    await typed("key revoke --revoke-issued", "back end")
    assert ada.keys == {}
