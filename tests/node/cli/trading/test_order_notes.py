"""`order submit` warns of an opposite position and of a repeat, on stderr alone."""

import json

import trio

from node.cli import main
from qaexchange import SyncClient, Unavailable
from tests.api.conftest import node  # noqa: F401 (a fixture)
from tests.api.exchange import client, order
from tests.node.cli.test_client_commands import typed  # noqa: F401 (a fixture)


async def test_the_notes_leave_the_order_and_its_output_alone(node, typed, monkeypatch, capsys):  # noqa: F811
    ada, _ = await node.add_trader("ada")
    bob, bobs_account = await node.add_trader("bob")
    monkeypatch.setenv("QAEXCHANGE_TOKEN", node.token(ada))
    async with client(node, bob) as http:
        await http.post("/api/order/submit", json=order(bobs_account, direction="SELL", volume=3, price=70_000))

    async def submit(line):
        assert await trio.to_thread.run_sync(main, ["order", "submit", *line.split(), "--json"]) == 0
        out, err = capsys.readouterr()
        return json.loads(out)["status"], err

    assert await submit("buy 2 cu -p 70000 --id first") == ("Filled", "")
    assert await submit("buy 1 cu -p 70000") == ("Filled", "")
    status, note = await submit("buy 2 cu -p 70000 --id first")
    assert status == "Filled" and "No second order was placed" in note
    status, note = await submit("sell 1 cu -p 70100")
    assert status == "Accepted" and note.endswith("sell with `--offset closetoday` for 3 opened today.\n")
    assert await submit("sell 1 cu -p 70100 --time IOC") == ("Cancelled", "")
    assert await submit("sell 3 cu -p 70100 --offset closetoday") == ("Accepted", "")

    def fail(*_):
        raise Unavailable("no leader", asked="positions")

    monkeypatch.setattr(SyncClient, "positions", fail)
    assert await submit("sell 1 cu -p 70100") == ("Accepted", "")
