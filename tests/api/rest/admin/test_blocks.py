"""A request with a `block_token` lifts or replaces only the block that its sender saw."""

import random

import pytest

from node.exchange.commands import AdvanceClock, RaiseRules, StopUser
from node.exchange.types import Role
from tests.api.exchange import client
from tests.api.rest.admin.test_administration import data


@pytest.fixture
async def office(node):
    user_id, _ = await node.add_trader("root", role=Role.ADMIN, cash=0)
    await node.apply(*map(RaiseRules, range(2, 16)), AdvanceClock())
    async with client(node, user_id) as http:
        yield http


async def read(office, path):
    """Return the token of a user or an account, and its block as a kind and a reason, or None."""
    row = await data(await office.get(path))
    if "account_info" in row:
        row = row["account_info"]
        block = (row["freeze_type"], row["freeze_reason"])
    else:
        block = ("stop" if row["stopped"] else "freeze", row["status_reason"])
    return row["block_token"], block if row["status"] == "frozen" else None


async def change(office, path, block, **fields):
    if block is None:
        return await office.post(f"{path}/unfreeze", json=fields)
    kind, reason = block
    if "accounts" in path:
        return await office.post(f"{path}/freeze", json={"freeze_type": kind, "reason": reason, **fields})
    return await office.post(f"{path}/{kind}", json={"reason": reason, **fields})


@pytest.mark.parametrize("level", [15, 16])
@pytest.mark.parametrize("subject", ["user", "account"])
async def test_only_the_block_that_was_seen_is_lifted_or_replaced(node, office, level, subject):
    await node.apply(*map(RaiseRules, range(16, level + 1)), AdvanceClock())
    user_id, account_id = await node.add_trader("ada")
    path = f"/admin/users/{user_id}" if subject == "user" else f"/admin/accounts/{account_id}"
    weak, strict = ("freeze", "stop") if subject == "user" else ("withdraw", "full")
    choices = [None, (weak, "mine"), (weak, "his"), (strict, "mine"), (strict, "his")]
    rng, refusals = random.Random(1), 0
    for _ in range(20):
        token, seen = await read(office, path)
        in_force, wanted = rng.choice([seen, *choices]), rng.choice([None, *choices])
        await data(await change(office, path, None))  # a colleague's script, which sends no token
        await data(await change(office, path, in_force))
        if in_force and wanted and (in_force[0], wanted[0]) == (strict, weak) and in_force == seen:
            continue  # a weaker freeze never replaces a stricter block
        is_allowed = in_force in (None, seen, wanted)
        refusals += not is_allowed
        for _attempt in range(2):
            reply = await change(office, path, wanted, block_token=token)
            assert reply.is_success == is_allowed, (seen, in_force, wanted)
            assert (await read(office, path))[1] == (wanted if is_allowed else in_force)
    assert refusals > 3


async def test_from_level_16_the_exchange_itself_keeps_a_newer_stop(node, office):
    await node.apply(RaiseRules(16))
    user_id, _ = await node.add_trader("ada")
    path = f"/admin/users/{user_id}"
    await data(await change(office, path, ("freeze", "mine")))
    token, _ = await read(office, path)
    await node.apply(StopUser(user_id, "his"))
    index = node.machine.index
    assert (await data(await change(office, path, None, block_token=token), 409))["name"] == "BLOCK_CHANGED"
    assert node.machine.index > index  # the exchange itself has rejected it
    assert (await read(office, path))[1] == ("stop", "his")
