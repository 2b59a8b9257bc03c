"""One reference pays once, and no retry does more than its first attempt.

Two administrators and their customers send random payments, account openings and resumes, and repeat them later.
QAEXCHANGE_SEEDS=1..20 chooses the seeds.
"""

import os
import random
from contextlib import AsyncExitStack

import pytest

from node.exchange import invariants
from node.exchange.commands import AdvanceClock, Deposit, FreezeAccount, RaiseRules
from node.exchange.types import FreezeKind, Role
from tests.api.exchange import YUAN, client

FIRST_SEED, LAST_SEED = map(int, os.environ.get("QAEXCHANGE_SEEDS", "1..2").split(".."))
STEPS = 120
BURST = 16_400  # more than the keys that an account or a user keeps
CAPITAL = 1_000_000


class Office:
    """Sends requests, and keeps a model of what they must have done."""

    def __init__(self, node, rng):
        self.node = node
        self.rng = rng
        self.clients = {}
        self.admins = []
        self.owners = {}  # of the accounts that get payments
        self.balances = {}
        self.frozen = set()
        self.answered = set()  # (sender, subject, reference)
        self.executed = set()  # (whose reference, subject, reference)
        self.sent = []  # (method, sender, arguments)
        self.halt = 0
        self.sent_before_switch = 0

    def is_new(self, sender, subject, reference, is_allowed):
        """Record a request, and return True if it must be executed. All administrators share their references."""
        key = "office" if sender in self.admins else sender, subject, reference
        is_first = (sender, subject, reference) not in self.answered and key not in self.executed
        self.answered.add((sender, subject, reference))
        if is_first and is_allowed:
            self.executed.add(key)
        return is_first and is_allowed

    async def pay(self, sender, account_id, reference, amount):
        prefix = "/admin" if sender in self.admins else "/api/account"
        path = f"{prefix}/{'deposit' if amount > 0 else 'withdraw'}"
        body = {"account_id": account_id, "amount": abs(amount), "request_id": reference}
        reply = (await self.clients[sender].post(path, json=body)).json()
        is_new = self.is_new(sender, account_id, reference, account_id not in self.frozen)
        assert (reply["success"] and not reply["data"].get("repeated")) == is_new, (body, reply)
        if is_new:
            self.balances[account_id] += amount

    async def open(self, sender, user_id, reference):
        body = {"user_id": user_id, "account_name": "more", "init_cash": 100, "request_id": reference}
        reply = (await self.clients[sender].post("/api/account/open", json=body)).json()
        is_frozen = any(self.owners[account_id] == user_id for account_id in self.frozen)
        if is_frozen and ("office", user_id, reference) not in self.executed:
            assert reply["error"]["outcome"] == "not_executed", reply
        elif self.is_new(sender, user_id, reference, True):
            account_id = reply["data"]["account_id"]
            self.balances[account_id] = 100
            if self.node.machine.rules.level > 15:  # the reference has paid, so it is no deposit's
                self.executed.add(("office", account_id, reference))
                await self.pay(self.rng.choice(self.admins), account_id, reference, 100)

    async def resume(self, sender, halted_index):
        reply = await self.clients[sender].post("/admin/market/resume", json={"halted_index": halted_index})
        if self.halt == halted_index:
            self.halt = 0
        assert self.node.machine.switch.halted_index == self.halt
        assert reply.is_success == (not self.halt)

    async def send(self, method, sender, *arguments):
        self.sent.append((method, sender, arguments))
        await method(sender, *arguments)

    async def act(self, number):
        rng = self.rng
        admin = rng.choice(self.admins)
        account_id = rng.choice(sorted(self.owners))
        owner = self.owners[account_id]
        action = rng.choices(("pay", "own", "open", "freeze", "halt", "resume", "repeat"), (6, 2, 2, 1, 2, 1, 10))[0]
        if action == "pay":
            await self.send(self.pay, admin, account_id, f"wire-{number}", rng.choice((500, 70, -30)))
        elif action == "own":  # with a reference that the office has used, or will use
            await self.send(self.pay, owner, account_id, f"wire-{number + rng.randint(-5, 5)}", 9)
        elif action == "open":
            await self.send(self.open, admin, owner, f"account-{number}")
        elif action == "freeze":
            self.frozen ^= {account_id}
            await self.node.apply(FreezeAccount(account_id, int(FreezeKind.FULL) if account_id in self.frozen else 0))
        elif action == "halt":
            reply = await self.clients[admin].post("/admin/market/halt", json={})
            self.halt = reply.json()["data"]["halted_index"]
        elif action == "resume" and self.halt:
            await self.send(self.resume, admin, self.halt)
        elif action == "repeat" and self.sent:
            await self.repeat(admin, *rng.choice(self.sent))

    async def repeat(self, colleague, method, sender, arguments):
        """Send a request again. From level 16, a colleague may also repeat an opening, or mistype an amount."""
        is_recent = (method, sender, arguments) not in self.before_switch
        is_shared = method != self.open or self.node.machine.rules.level > 15
        if sender in self.admins and is_shared and self.rng.random() < 0.3:
            if method == self.pay and is_recent and colleague != sender:
                arguments = *arguments[:2], arguments[2] + self.rng.choice((0, 1))
            sender = colleague
        await method(sender, *arguments)

    @property
    def before_switch(self):
        return self.sent[: self.sent_before_switch] if self.node.machine.rules.level > 15 else self.sent

    async def switch(self):
        self.sent_before_switch = len(self.sent)
        await self.node.apply(RaiseRules(16))

    async def burst(self, account_id):
        """Let minutes pass, in which an administrator books many payments for another customer."""
        self.node.clock.offset_ns += 120 * 10**9
        payments = [Deposit(account_id, YUAN, f"bulk-{number}", by=self.admins[0]) for number in range(BURST)]
        for start in range(0, BURST, 200):
            await self.node.apply(*payments[start : start + 200])
        self.balances[account_id] += BURST


@pytest.mark.parametrize("seed", range(FIRST_SEED, LAST_SEED + 1))
async def test_random_requests_and_their_repeats_agree_with_a_model(node, seed):
    rng = random.Random(seed)
    office = Office(node, rng)
    await node.apply(*map(RaiseRules, range(2, 16)), AdvanceClock())
    for name in ("root", "deputy", "ada", "bob", "busy"):
        is_admin = name in ("root", "deputy")
        user_id, account_id = await node.add_trader(name, CAPITAL, Role.ADMIN if is_admin else Role.TRADER)
        office.balances[account_id] = CAPITAL
        if is_admin:
            office.admins.append(user_id)
        if name in ("root", "ada", "bob"):
            office.owners[account_id] = user_id
    busy = account_id
    switch_at = rng.randrange(STEPS // 3)
    burst_at = rng.randrange(STEPS // 2, STEPS * 3 // 4) if seed % 2 else None
    async with AsyncExitStack() as stack:
        for user_id in node.machine.users:
            office.clients[user_id] = await stack.enter_async_context(client(node, user_id))
        for number in range(STEPS):
            if number == switch_at:
                await office.switch()
            if number == burst_at:
                await office.burst(busy)
            await office.act(number)
            balances = {name: account.balance() / YUAN for name, account in node.machine.accounts.items()}
            assert balances == office.balances
    invariants.check(node.machine)
