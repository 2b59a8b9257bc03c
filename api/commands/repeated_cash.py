"""Notices when two administrators book the same cash movement.

Each administrator has their own idempotency keys, so a colleague's copy of a request moves the money again. Two
programs may pick the same key by chance, so the copy is executed, and gets a warning.
"""

from __future__ import annotations

from typing import Final
from zlib import crc32

from msgspec.structs import replace

from api.render.objects import money
from node.exchange.codec import encode_command
from node.exchange.commands import AdjustCash, Deposit, Withdraw
from node.exchange.funds.cash_flows import newest_first
from node.exchange.funds.ledger import Account
from node.exchange.funds.returns import signed_amount
from node.exchange.limits.idempotency import key_scope
from node.exchange.machine import Machine
from node.exchange.messages import Message
from node.exchange.types import Role
from node.messages.render import english

Movement = Deposit | Withdraw | AdjustCash
TRADER: Final = int(Role.TRADER)


class Cashiers:
    """The users who may hold keys of cash movements. The leader lists them so that no request has to scan all users."""

    def __init__(self) -> None:
        self._term = -1
        self._user_ids: set[str] = set()

    def add(self, machine: Machine, term: int, user_id: str) -> None:
        """Record who is about to move cash. In a new Raft term, add those who may have done so on another leader."""
        if term != self._term:
            self._term = term
            self._user_ids.update(user.user_id for user in machine.users.values() if user.roles != TRADER)
        self._user_ids.add(user_id)

    def warning(self, machine: Machine, command: Movement, log_index: int) -> str:
        """Return a warning if a colleague made the movement at `log_index` before, with the same key."""
        account = machine.accounts.get(command.account_id)
        if account is None or not command.request_id or not machine.rules.ids_by_asker:
            return ""
        for user_id in self._user_ids:
            if user_id == command.by or user_id not in machine.users:
                continue
            keys, key = key_scope(
                machine, account.requests, command.request_id, account.account_id, user_id, account.user.user_id
            )
            first = keys.get(key)
            if first is None or first.code or first.index > log_index:
                continue
            is_identical = first.fingerprint == crc32(encode_command(replace(command, by=user_id)))
            own_count = int(first.index == log_index)  # simultaneous requests can share a log entry
            if is_identical or _count_alike(account, command, first.index) > own_count:
                return (
                    f"{machine.users[user_id].username} has already booked this amount for {account.account_id} with "
                    f"request_id {command.request_id!r}, at log index {first.index}. Each administrator has their own "
                    "keys, so this request moves the money a second time"
                )
        return ""


def about_earlier_adjustment(machine: Machine, command: Movement, log_index: int) -> str:
    """Return a warning if the adjustment at `log_index` corrects an entry that another has corrected, with any key."""
    if not isinstance(command, AdjustCash) or not command.corrects_index:
        return ""
    remark = Message("remark_adjustment_of", index=command.corrects_index, reason="")
    prefix = english(machine.rules.words.record(remark))
    found = [
        flow
        for flow in newest_first(machine.accounts[command.account_id])
        if flow.index <= log_index and english(flow.moved.remark).startswith(prefix)
    ]
    if found and found[0].index == log_index:  # the adjustment itself, which a preview has not made
        del found[0]
    if not found:
        return ""
    return (
        f"{command.account_id} was already adjusted by {money(signed_amount(found[0].moved))} yuan for log entry "
        f"{command.corrects_index}, at log index {found[0].index}"
    )


def _count_alike(account: Account, command: Movement, log_index: int) -> int:
    """Count an account's movements in one log entry that have the command's direction and amount."""
    amount = -command.amount_units if isinstance(command, Withdraw) else command.amount_units
    return sum(flow.index == log_index and signed_amount(flow.moved) == amount for flow in newest_first(account))
