"""Rejects a payment that somebody has already booked (RULES.md, at-most-once).

Two payments are equal if they move the same amount in the same direction on the same account.

A colleague's copy of a request is not a retry. It is a duplicate if its key has already booked a payment. Below rules
level 16, each administrator has their own keys, and only an equal payment counts. Whatever its key, a payment can also
name the log index up to which its sender has seen the account's payments.
"""

from __future__ import annotations

from collections.abc import Iterable
from hashlib import blake2b
from typing import Final

from node.exchange import rejects
from node.exchange.commands import AdjustCash, Deposit, Withdraw
from node.exchange.funds.cash_flows import newest_first
from node.exchange.funds.ledger import Account
from node.exchange.funds.returns import signed_amount
from node.exchange.limits import idempotency
from node.exchange.limits.idempotency import IdempotentRequest, Request, is_key_used, key_scope
from node.exchange.limits.quotas import ADMIN
from node.exchange.messages import Message
from node.exchange.rejects import Refused
from node.exchange.state import State

Payment = Deposit | Withdraw | AdjustCash
CASH: Final = "cash "  # starts the `ref` of a payment's result


def credit_of(payment: Payment) -> int:
    """Return the money units that a payment adds to its account. A debit is negative."""
    return -payment.amount_units if isinstance(payment, Withdraw) else payment.amount_units


def first_deposit_key(request_of_opening: str) -> str:
    """Return the key with which a request that opens an account deposits its `init_cash`."""
    return "init:" + blake2b(request_of_opening.encode(), digest_size=16).hexdigest()


def check_condition(state: State, account: Account, payment: Payment) -> None:
    """Raise Refused if an equal payment was booked after `unless_equal_after`, unless this request is its retry.

    Call it before the request's key is used, so that the sender can confirm the payment under the same key.
    """
    after = payment.unless_equal_after
    if after is None or is_retry(state, account, payment):
        return
    for flow in newest_first(account):
        if flow.index <= after:
            return
        if signed_amount(flow.moved) == credit_of(payment):
            message = Message("payment_equal_booked", account_id=account.account_id, index=flow.index, after=after)
            raise Refused(rejects.EQUAL_PAYMENT_BOOKED, message)


def is_retry(state: State, account: Account, payment: Payment) -> bool:
    """Return True if the sender has already used the payment's key."""
    return is_key_used(
        state, account.requests, payment.request_id, account.account_id, payment.by, account.user.user_id
    )


def check(state: State, account: Account, payment: Payment) -> None:
    """Raise Refused if a colleague has booked a payment with the same key, or the account was funded with it."""
    if not (state.rules.books_payments_once and is_administrators(state, account, payment)):
        return
    keys = state.administrator_keys
    same_key = keys.executed(account.account_id, payment.request_id)
    # The preview of a retry gets here too, so the sender's own key does not count.
    earlier = [(sender, result) for sender, result in same_key if sender != payment.by]
    earlier += keys.executed(account.account_id, first_deposit_key(payment.request_id))
    for user_id, first in earlier:
        if first.ref.startswith(CASH):
            message = Message(
                "payment_reference_used",
                username=state.users[user_id].username,
                account_id=account.account_id,
                request_id=payment.request_id,
                index=first.index,
            )
            raise Refused(rejects.PAYMENT_ALREADY_BOOKED, message)
    check_among(state, account, payment, state.cashiers)


def check_among(state: State, account: Account, payment: Payment, user_ids: Iterable[str]) -> None:
    """Raise Refused if another of these users has booked this payment with the same key, below rules level 16."""
    for user_id in user_ids:
        if user_id == payment.by:
            continue
        keys, key = key_scope(
            state, account.requests, payment.request_id, account.account_id, user_id, account.user.user_id
        )
        first = keys.get(key)
        if first is not None and not first.code and _has_booked(account, first, payment):
            message = Message(
                "payment_already_booked",
                username=state.users[user_id].username,
                account_id=account.account_id,
                request_id=payment.request_id,
                index=first.index,
            )
            raise Refused(rejects.PAYMENT_ALREADY_BOOKED, message)


def remember(state: State, account: Account, payment: Payment, request: IdempotentRequest) -> None:
    """Store a payment's amount with its key, where `check` finds it."""
    if state.rules.books_payments_once and is_administrators(state, account, payment):
        request.ref = _reference(payment)
        if not state.rules.keeps_keys_by_customer:
            state.cashiers[payment.by] = None


def adopt(state: State) -> None:
    """List the users who may have booked payments before the upgrade to level 15."""
    for user_id in administrators(state):
        state.cashiers[user_id] = None


def administrators(state: State) -> list[str]:
    """Return the ids of all administrators. O(users)."""
    return [user.user_id for user in state.users.values() if user.roles & ADMIN]


def is_administrators(state: State, account: Account, payment: Payment) -> bool:
    """Return True for an administrator's payment with a key. A trader's own keys never collide with theirs."""
    return bool(payment.request_id) and idempotency.is_administrators(state, payment.by, account.user.user_id)


def _reference(payment: Payment) -> str:
    return f"{CASH}{credit_of(payment)}"


def _has_booked(account: Account, first: Request, payment: Payment) -> bool:
    if first.ref:
        return first.ref == _reference(payment)
    # A key from before level 15 does not store its amount.
    flows = (flow for flow in newest_first(account) if flow.index == first.index)
    return any(signed_amount(flow.moved) == credit_of(payment) for flow in flows)
