"""Random commands about users, their logins and their sessions."""

from __future__ import annotations

import random

from node.exchange import commands
from node.exchange.machine import Machine
from node.exchange.types import Role, UserStatus
from tests.node.exchange.driver import HOUR_NS, MINUTE_NS

ABOUT_USERS = (
    commands.OpenFixSession, commands.AdvanceFixSession,
    commands.RegisterUser, commands.SetPassword, commands.RevokeTokens, commands.SetRoles, commands.SetUserStatus,
    commands.SetProfile, commands.RecordLogin, commands.RecordAccess, commands.ArmSession, commands.LoseSession,
    commands.EndIdleLogins, commands.IssueKey, commands.EndKeyAndIssued, commands.StopUser,
    commands.TakeOverKeys, commands.EndIssuedKeys,
    commands.CreateUser, commands.ChangePassword, commands.RecordAttempt, commands.LiftDelays, commands.EndLogin,
    commands.CreateKey, commands.EndKey, commands.SetFactor, commands.EndFactor, commands.UseCode,
    commands.AllowReset, commands.ChangeEmail, commands.ResetPassword, commands.ChangePasswordEndKeys,
)  # fmt: skip


def about_users(rng: random.Random, machine: Machine, kind: type) -> commands.Command:
    user_id, some = rng.choice(list(machine.users)), str(rng.randint(0, 5))
    if kind is commands.SetPassword:
        issuers = [one.user_id for one in machine.users.values() if one.is_issuer]
        return commands.SetPassword(issuers[0] if issuers else user_id, "another hash")
    if kind is commands.RevokeTokens:
        return commands.RevokeTokens(user_id)
    if kind is commands.SetRoles:
        return commands.SetRoles(user_id, rng.choice((1, 3, 0x11, 0x80)))
    if kind is commands.SetUserStatus:
        frozen = [user.user_id for user in machine.users.values() if user.status == UserStatus.FROZEN]
        if frozen and rng.random() < 0.7:
            return commands.SetUserStatus(rng.choice(frozen), UserStatus.ACTIVE)
        return commands.SetUserStatus(user_id, UserStatus.FROZEN if rng.random() < 0.8 else UserStatus.DELETED)
    if kind is commands.SetProfile:
        return commands.SetProfile(user_id, rng.choice(("", "1380000" + some)), f"{some}@example.com", "Wang")
    if kind is commands.RecordLogin:
        return commands.RecordLogin(user_id, rng.random() < 0.3)
    if kind is commands.RecordAccess and some < "3" and machine.rules.renews_identity:
        return commands.RenewIdentity("renewal-" + some)
    if kind is commands.RecordAccess:
        return commands.RecordAccess("backup", by=user_id, origin="10.0.0." + some)
    if kind is commands.OpenFixSession:
        return commands.OpenFixSession(user_id, "desk" + some, int(some) % 3, some == "0")
    if kind is commands.AdvanceFixSession and machine.rules.extends_fix and some == "1":
        return commands.ConfirmFixReports(user_id, "desk1", 2)
    if kind is commands.AdvanceFixSession and machine.rules.extends_fix and some == "2":
        return commands.ControlFixSession(user_id, "desk2", "reset")
    if kind is commands.AdvanceFixSession:
        return commands.AdvanceFixSession(user_id, "desk" + some, 1, 1, 1, int(some), [some], [])
    if kind is commands.ArmSession:
        return commands.ArmSession(user_id, "desk" + some, some, rng.choice((0, 10**6, 10**9, MINUTE_NS)))
    if kind is commands.LoseSession:
        armed = list(machine.presence.armed.values())
        if armed:
            picked = rng.choice(armed)
            return commands.LoseSession(picked.user.user_id, picked.name, picked.connection)
        return commands.LoseSession(user_id, "desk" + some, some)
    if kind is commands.StopUser:
        return commands.StopUser(user_id, "review " + some)
    if kind is commands.EndKeyAndIssued:
        issuer = rng.choice([one for one in machine.users.values() if one.keys] or [machine.users[user_id]])
        return commands.EndKeyAndIssued(issuer.user_id, rng.choice((some, *issuer.keys)))
    if kind in (commands.TakeOverKeys, commands.EndIssuedKeys):
        issuer_id = rng.choice([one.user_id for one in machine.users.values() if one.is_issuer] or [user_id])
        if kind is commands.EndIssuedKeys:
            return commands.EndIssuedKeys(issuer_id)
        admins = [one for one in machine.users.values() if one.roles & Role.ADMIN]
        successor = rng.choice(admins or [machine.users[user_id]])
        return commands.TakeOverKeys(issuer_id, successor.user_id, successor.generation)
    if kind is commands.IssueKey:
        return issue_key(rng, machine, user_id, some)
    if kind in WHO_COMES_IN:
        return who_comes_in(rng, machine, kind, user_id, some)
    return commands.RegisterUser("new" + some, "hash", request_id=some)


def issue_key(rng: random.Random, machine: Machine, user_id: str, some: str) -> commands.Command:
    """Issue a key to a customer without a password, or first create such a customer."""
    customers = [one.user_id for one in machine.users.values() if not one.password_hash]
    if not customers and some < "5":
        generation = machine.users[user_id].generation
        return commands.CreateUser("customer" + some, "", 1, some, by=user_id, generation=generation)
    key_id = str(rng.randint(0, 10**6))
    issuer_id = rng.choice([one.user_id for one in machine.users.values() if one.roles & Role.ADMIN] or [""])
    customer_id = rng.choice(customers or [user_id])
    return commands.IssueKey(customer_id, key_id, "key" + some, "0" * 64, rng.randint(1, 8), by=issuer_id)


WHO_COMES_IN = (
    commands.EndIdleLogins,
    commands.CreateUser, commands.ChangePassword, commands.RecordAttempt, commands.LiftDelays, commands.EndLogin,
    commands.CreateKey, commands.EndKey, commands.SetFactor, commands.EndFactor, commands.UseCode,
    commands.AllowReset, commands.ChangeEmail, commands.ResetPassword, commands.ChangePasswordEndKeys,
)  # fmt: skip


def who_comes_in(rng: random.Random, machine: Machine, kind: type, user_id: str, some: str) -> commands.Command:
    user = machine.users[user_id]
    generation = user.generation - (rng.random() < 0.1)
    if kind is commands.CreateUser:
        return commands.CreateUser("new" + some, "hash", 1, some, by=rng.choice(("", user_id)), generation=generation)
    if issubclass(kind, commands.ChangePassword):
        return kind(user_id, "another hash", user_id, generation, rng.choice(("", *user.logins)))
    if kind is commands.ChangeEmail:
        return commands.ChangeEmail(user_id, f"{some}@example.com", user_id, generation, rng.choice(("", *user.logins)))
    if kind is commands.ResetPassword:
        invited = rng.choice([one for one in machine.users.values() if one.reset_digest] or [user])
        return commands.ResetPassword(invited.user_id, "another hash", invited.reset_digest, invited.user_id)
    if kind is commands.RecordAttempt:
        place, login = "10.0.0." + some, rng.choice(("", str(rng.randint(0, 10**6))))
        return commands.RecordAttempt(
            user_id, rng.random() < 0.5, place, login, "curl", rng.choice(("", "login " + some)), place
        )
    if kind is commands.LiftDelays:
        return commands.LiftDelays(user_id)
    if kind is commands.EndIdleLogins:
        return commands.EndIdleLogins(machine.real_ns // 10**9, [some, *user.logins], list(machine.active_logins)[:1])
    if kind is commands.EndLogin:
        return commands.EndLogin(user_id, rng.choice((some, *user.logins)))
    if kind is commands.EndKey:
        return commands.EndKey(user_id, rng.choice((some, *user.keys)))
    if kind is commands.SetFactor:
        digests = [str(number) * 64 for number in range(rng.randint(0, 9))]
        return commands.SetFactor(
            user_id, "sealed", int(some), digests, user_id, generation, rng.choice(("", *user.logins))
        )
    if kind is commands.AllowReset:
        return commands.AllowReset(user_id, some * 64, machine.time_ns + HOUR_NS)
    with_factor = [one.user_id for one in machine.users.values() if one.factor is not None]
    if with_factor and kind in (commands.EndFactor, commands.UseCode):
        user_id = rng.choice(with_factor)
        generation = machine.users[user_id].generation
    if kind is commands.EndFactor:
        return commands.EndFactor(user_id, rng.choice(("", user_id)), generation)
    if kind is commands.UseCode:
        return commands.UseCode(user_id, rng.randint(1, 30), rng.choice(("", "", some * 64)))
    expires_ns = rng.choice((0, machine.time_ns + rng.randint(1, HOUR_NS)))
    return commands.CreateKey(
        user_id, some, "key" + some, "0" * 64, rng.randint(1, 7), expires_ns, ["10.0.0.0/8"], user_id, generation
    )
