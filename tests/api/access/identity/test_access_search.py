"""Searches for violations of one rule: access that has ended never acts, and valid access is never called invalid.

Each run draws changes of users, keys, logins and time, and restarts. `Model` says which credentials are valid, and
shares no code with the exchange. `QAEXCHANGE_SEEDS=1..200` runs more seeds.
"""

import os
import random
from dataclasses import dataclass, field

import pytest
import trio

from api.access.identity import node_tokens
from node.exchange.types import Role
from tests.api.access.identity.replaying import ACCEPTED, REJECTED, WAYS, replaying_up_to, restart_and_elect
from tests.api.access.identity.test_api_keys import shown
from tests.api.exchange import PASSWORD, client, exchange

FIRST_SEED, LAST_SEED = map(int, os.environ.get("QAEXCHANGE_SEEDS", "1..3").split(".."))
STEPS = 60
ADMINS = ("carl", "dora")
OLD_LOGIN_NS = 11 * 60 * 10**9


@dataclass
class Person:
    user_id: str
    account_id: str
    is_admin: bool = False
    is_frozen: bool = False


@dataclass
class Credential:
    text: str
    owner: str
    name: str = ""  # empty for a login
    issuer: str = ""
    is_revoked: bool = False
    awaits_take_over: bool = False


@dataclass
class Model:
    people: dict[str, Person] = field(default_factory=dict)
    credentials: list[Credential] = field(default_factory=list)

    def is_valid(self, credential):
        if credential.is_revoked or credential.awaits_take_over or self.people[credential.owner].is_frozen:
            return False
        return not credential.issuer or self.is_acting_admin(credential.issuer)

    def is_acting_admin(self, name):
        return self.people[name].is_admin and not self.people[name].is_frozen

    def issued_by(self, name):
        return [one for one in self.credentials if one.issuer == name and not one.is_revoked]

    def end_logins(self, name):
        for one in self.credentials:
            one.is_revoked |= one.owner == name and not one.name

    def reset_password(self, name):
        for one in self.credentials:
            one.is_revoked |= one.owner == name
            one.awaits_take_over |= one.issuer == name


class Run:
    """Applies each operation to the exchange and to the model, and collects the violations."""

    def __init__(self, cluster, node, seed):
        self.cluster = cluster
        self.node = node
        self.rng = random.Random(seed)
        self.model = Model()
        self.violations = []
        self.steps = []
        self.cursor = ""
        self.deposits = 0
        self.deposits_seen = 0

    async def start(self):
        await self.node.raise_rules()
        self.root_id, _ = await self.node.add_trader("root", role=Role.ADMIN, cash=0)
        for name in ADMINS:
            ids = await self.node.add_trader(name, role=Role.ADMIN | Role.TRADER, cash=0)
            self.model.people[name] = Person(*ids, is_admin=True)
        for name in ("ada", "bob"):
            user_id = (await self.as_root("POST", "/admin/users", username=name))["user_id"]
            opened = await self.as_root("POST", "/api/account/open", user_id=user_id, account_name="main")
            self.model.people[name] = Person(user_id, opened["account_id"])
        for name in ADMINS:
            await self.create_key(name)
        self.cursor = (await self.as_root("GET", "/api/data/changes?after=now"))["cursor"]

    async def send(self, credential, method, path, **body):
        headers = shown(credential) if credential else {}
        async with client(self.node) as http:
            return await http.request(method, path, json=body if method == "POST" else None, headers=headers)

    async def as_root(self, method, path, **body):
        reply = await self.send(self.node.token(self.root_id), method, path, **body)
        assert reply.status_code == 200, (reply.text, self.steps)
        return reply.json()["data"]

    def violate(self, text):
        self.violations.append(f"step {len(self.steps)} ({self.steps[-1]}): {text}")

    def path_of(self, name):
        return f"/admin/users/{self.model.people[name].user_id}"

    def add(self, credential):
        self.model.credentials.append(credential)
        return credential

    def pick(self, wanted):
        found = [one for one in self.model.credentials if wanted(one) and self.model.is_valid(one)]
        return self.rng.choice(found) if found else None

    # Operations, each about one administrator

    async def log_in(self, admin):
        if not self.model.people[admin].is_frozen:
            reply = await self.send(None, "POST", "/api/auth/login", username=admin, password=PASSWORD)
            return self.add(Credential(reply.json()["data"]["token"], admin))
        return None

    async def log_out(self, admin):
        if login := self.pick(lambda one: one.owner == admin and not one.name):
            await self.send(login.text, "POST", "/api/auth/logout")
            self.model.end_logins(admin)

    async def create_key(self, admin):
        if not self.model.is_acting_admin(admin):
            return None
        name, token = f"key {len(self.model.credentials)}", self.node.token(self.model.people[admin].user_id)
        reply = await self.send(token, "POST", "/api/auth/keys", name=name, scopes=["trade", "manage"])
        return self.add(Credential(reply.json()["data"]["key"], admin, name))

    async def issue_key(self, admin):
        if not self.model.is_acting_admin(admin):
            return
        key = self.pick(lambda one: one.owner == admin and one.name) or await self.create_key(admin)
        customer, name = self.rng.choice(("ada", "bob")), f"key {len(self.model.credentials)}"
        reply = await self.send(key.text, "POST", f"{self.path_of(customer)}/keys", name=name)
        self.add(Credential(reply.json()["data"]["key"], customer, name, admin))

    async def revoke_key(self, admin):
        if key := self.pick(lambda one: one.name and admin in (one.owner, one.issuer)):
            await self.as_root("DELETE", f"{self.path_of(key.owner)}/keys/{key.name}")
            key.is_revoked = True

    async def toggle_freeze(self, admin):
        name = self.rng.choice((admin, admin, "ada"))
        person = self.model.people[name]
        action = "unfreeze" if person.is_frozen else self.rng.choice(("freeze", "stop"))
        await self.as_root("POST", f"{self.path_of(name)}/{action}")
        person.is_frozen = not person.is_frozen
        self.model.end_logins(name)

    async def toggle_role(self, admin):
        person = self.model.people[admin]
        roles = ["Trader"] if person.is_admin else ["Admin", "Trader"]
        await self.as_root("POST", f"{self.path_of(admin)}/roles", roles=roles)
        person.is_admin = not person.is_admin
        self.model.end_logins(admin)

    async def reset_password(self, admin):
        data = await self.as_root("POST", f"{self.path_of(admin)}/reset-password", new_password=PASSWORD)
        self.model.reset_password(admin)
        if data.get("suspended_keys", 0) != len(self.model.issued_by(admin)):
            self.violate("the response does not count the suspended keys")

    async def recover(self, admin):
        if self.model.is_acting_admin(admin):
            now_s = self.node.clock.wall_ns() / 1e9
            token = node_tokens.issue(self.node.context.security.keys, cluster="test", node="n1", now_s=now_s)
            reply = await self.send(token, "POST", "/admin/password-recovery", username=admin, new_password=PASSWORD)
            assert reply.status_code == 200, reply.text
            self.model.reset_password(admin)

    async def take_over(self, admin):
        successor = self.rng.choice(ADMINS)
        if self.model.is_acting_admin(successor):
            token = self.node.token(self.model.people[successor].user_id)
            await self.send(token, "POST", f"{self.path_of(admin)}/issued-keys/take-over")
            for key in self.model.issued_by(admin):
                key.issuer = successor
                key.awaits_take_over = False

    async def revoke_issued(self, admin):
        await self.send(self.node.token(self.root_id), "DELETE", f"{self.path_of(admin)}/issued-keys")
        for key in self.model.issued_by(admin):
            key.is_revoked = True

    async def misuse_old_login(self, admin):
        """A login that was left on a laptop must give no access that outlasts it."""
        if not self.model.is_acting_admin(admin):
            return
        login = await self.log_in(admin)
        self.node.clock.offset_ns += OLD_LOGIN_NS
        path, body = self.rng.choice(
            [
                ("/api/auth/keys", {"name": "backup"}),
                ("/admin/users", {"username": f"eve{len(self.steps)}", "password": PASSWORD, "roles": ["Admin"]}),
                (f"{self.path_of(admin)}/reset-password", {"new_password": PASSWORD}),
                (f"/admin/users/{self.root_id}/reset-password", {"new_password": PASSWORD}),
            ]
        )
        if (await self.send(login.text, "POST", path, **body)).status_code == 200:
            self.violate(f"an old login was enough for {path}")

    async def read_feed(self, admin):
        """The back end's copy must get every deposit, whoever's key it uses, unless it gets an error."""
        await self.as_root("POST", "/admin/deposit", account_id=self.model.people["bob"].account_id, amount=1)
        self.deposits += 1
        key = self.pick(lambda one: one.owner == admin and one.name)
        if key is None:
            return
        reply = await self.send(key.text, "GET", f"/api/data/changes?tables=funds&after={self.cursor}")
        if reply.status_code != 200:
            if self.model.is_acting_admin(admin):
                self.violate(f"the feed rejects an administrator: {reply.text}")
            return
        self.cursor = reply.json()["data"]["cursor"]
        self.deposits_seen += len(reply.json()["data"]["changes"])
        if self.deposits_seen != self.deposits:
            self.violate("the feed has skipped rows")
            self.deposits_seen = self.deposits

    async def restart(self, admin):
        """Try credentials while the node is stuck at a random place of its replay."""
        offset_ns = self.node.clock.offset_ns
        async with trio.open_nursery() as nursery:
            with replaying_up_to(self.rng.randint(1, self.node.machine.index)):
                self.node = await restart_and_elect(self.cluster, offset_ns)
                for credential in self.some_credentials(8):
                    nursery.start_soon(self.check, credential, True)
                await trio.sleep(0.05)
        await self.cluster.leader()

    # Checks

    def some_credentials(self, count):
        """Return some of the newer credentials."""
        known = self.model.credentials[-12:]
        return self.rng.sample(known, min(count, len(known)))

    async def check(self, credential, may_retry=False):
        way = self.rng.choice(WAYS)
        verdict = await way(self.node, credential.text, self.model.people[credential.owner].account_id)
        is_valid = self.model.is_valid(credential)
        kind = "issued key" if credential.issuer else "own key" if credential.name else "login"
        if verdict == ACCEPTED and not is_valid:
            self.violate(f"an ended {kind} was accepted {way.__name__}")
        elif is_valid and (verdict == REJECTED or not (may_retry or verdict == ACCEPTED)):
            self.violate(f"a valid {kind} was not accepted {way.__name__}")


WEIGHTS = {
    Run.log_in: 2,
    Run.log_out: 1,
    Run.create_key: 2,
    Run.issue_key: 6,
    Run.revoke_key: 2,
    Run.toggle_freeze: 3,
    Run.toggle_role: 3,
    Run.reset_password: 1,
    Run.recover: 2,
    Run.take_over: 2,
    Run.revoke_issued: 1,
    Run.misuse_old_login: 2,
    Run.read_feed: 5,
    Run.restart: 1,
}


@pytest.mark.integration
@pytest.mark.parametrize("seed", range(FIRST_SEED, LAST_SEED + 1))
async def test_ended_access_never_acts_and_valid_access_is_never_called_invalid(tmp_path, seed):
    async with exchange(tmp_path, public_market_data=False) as cluster:
        run = Run(cluster, await cluster.leader(), seed)
        await run.start()
        operations = run.rng.choices(list(WEIGHTS), list(WEIGHTS.values()), k=STEPS)
        for operation in [*operations, Run.restart]:
            admin = run.rng.choice(ADMINS)
            run.steps.append(f"{operation.__name__} {admin}")
            await operation(run, admin)
            for credential in run.some_credentials(2):
                await run.check(credential)
    assert not run.violations, "\n".join([*run.violations, "steps:", *run.steps])
