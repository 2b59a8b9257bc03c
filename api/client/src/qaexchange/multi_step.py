"""REST client methods that need custom logic or several requests, such as checking the state after a lost response."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Literal
from urllib.parse import quote

import msgspec
from msgspec import UNSET

from qaexchange import errors, export_notes, reconcile
from qaexchange.bodies.accounts import AccountList, OpenedAccount
from qaexchange.bodies.logins import OwnFactorEnded, RecoveryCodes
from qaexchange.codec import decode, encode, fields
from qaexchange.models import (
    Account,
    Amount,
    Cancel,
    CancelAll,
    CancelAllResult,
    DryRun,
    Login,
    Modify,
    NewOrder,
    Order,
    OrderResult,
    QueryResult,
    User,
)
from qaexchange.operation import Caller
from qaexchange.retry import PASSWORD, QUESTION, Done, Flow, Request

# Authentication


def register(
    caller: Caller, username: str, password: str, *, phone: str = "", email: str = "", real_name: str = ""
) -> Flow[User]:
    """Register a user, without logging in. Raises Conflict if the name is taken."""
    body = {"username": username, "password": password, "request_id": caller.session.new_id()}
    body |= {key: text for key, text in (("phone", phone), ("email", email), ("real_name", real_name)) if text}
    asked = f"register {username}"
    done = yield from caller.send(
        Request("POST", "/api/auth/register", asked, encode(body), mutating=True, authenticated=False, share=PASSWORD)
    )
    return decode(done.data, User, asked)


def login(caller: Caller, username: str, password: str, *, code: str = "") -> Flow[Login]:
    """Log in and store the token. The password stays in memory so that the client can log in again after a 401.

    `code` is a two-factor code. It is valid only once, so after such a login the client cannot log in again by itself.
    """
    return (yield from caller.session.log_in((username, password), caller.deadline, code))


def relogin(caller: Caller) -> Flow[Login]:
    """Log in again with the credentials of the last login."""
    return (yield from caller.session.log_in(None, caller.deadline))


def logout(caller: Caller) -> Flow[None]:
    """Revoke all of your tokens, on all nodes."""
    yield from caller.session.log_out(caller.deadline)


def change_password(
    caller: Caller, old_password: str, new_password: str, *, end_keys: bool = False
) -> Flow[list[str] | None]:
    """Change your password. Existing tokens are revoked, and this client continues with a new one.

    API keys stay valid unless `end_keys` is set. Returns the names of the keys that remain valid, or None if the
    response did not list them; `keys` does.
    """
    return (yield from caller.session.change_password(old_password, new_password, end_keys, caller.deadline))


def confirm_second_factor(caller: Caller, setup: str, code: str) -> Flow[RecoveryCodes]:
    """Enable two-factor authentication with the secret from `new_second_factor`, and return the recovery codes.

    Existing tokens are revoked, and this client continues with a new one.
    """
    return (
        yield from caller.session.renewed("/confirm", {"setup": setup, "code": code}, RecoveryCodes, caller.deadline)
    )


def disable_second_factor(caller: Caller, password: str, code: str) -> Flow[None]:
    """Disable two-factor authentication. Existing tokens are revoked, and this client continues with a new one."""
    body = {"password": password, "code": code}
    yield from caller.session.renewed("/end", body, OwnFactorEnded, caller.deadline)


# Accounts


def open_account(
    caller: Caller,
    account_name: str,
    *,
    account_type: str = "individual",
    init_cash: Amount = 0,
    user_id: str = "",
    request_id: str | None = None,
) -> Flow[Account]:
    """Open a trading account and return it. The owner is `user_id`, by default the logged-in user."""
    request_id = request_id or caller.session.new_id()
    asked = f"open account {account_name!r}"
    body: dict[str, Any] = {"account_name": account_name, "account_type": account_type, "request_id": request_id}
    if init_cash:
        body["init_cash"] = init_cash
    if user_id:
        body["user_id"] = user_id
    request = Request("POST", "/api/account/open", asked, encode(body), sent_id=request_id, mutating=True)
    done = yield from caller.send(request)
    opened = decode(done.data, OpenedAccount, asked).account_id
    done = yield from _look_up(caller, f"/api/account/{quote(opened, safe='')}", asked, request_id)
    return decode(done.data, Account, asked)


def accounts(caller: Caller, user_id: str | None = None) -> Flow[list[Account]]:
    """List the accounts of `user_id`, by default the logged-in user."""
    session = caller.session
    if user_id is None:
        if session.user_id is None:
            done = yield from caller.send(Request("GET", "/api/auth/me", "me"))
            session.user_id = decode(done.data, User, "me").user_id
        user_id = session.user_id
    asked = f"accounts of {user_id}"
    done = yield from caller.send(Request("GET", f"/api/user/{quote(user_id, safe='')}/accounts", asked))
    return decode(done.data, AccountList, asked).accounts


# Orders


def submit(caller: Caller, order: NewOrder) -> Flow[OrderResult]:
    """Submit an order. Raises Rejected with the exchange's error code and reason."""
    sent_id = order.client_order_id or caller.session.new_id()
    if not order.client_order_id:
        order = msgspec.structs.replace(order, client_order_id=sent_id)
    asked = f"submit {order.account_id} {order.instrument_id}"
    request = Request("POST", "/api/order/submit", asked, encode(order), sent_id=sent_id, mutating=True)
    return (yield from _order_result(caller, request))


def dry_run(caller: Caller, order: NewOrder) -> Flow[DryRun]:
    """Return the funds that an order would reserve, without submitting it. Raises Rejected if it would be rejected."""
    asked = f"dry run {order.account_id} {order.instrument_id}"
    done = yield from caller.send(Request("POST", "/api/order/submit?dry_run=true", asked, encode(order)))
    return decode(done.data, DryRun, asked)


def cancel(caller: Caller, account_id: str, order_id: str, *, request_id: str | None = None) -> Flow[OrderResult]:
    """Cancel a live order. A retry with the same `request_id` returns the first result; one is generated by default."""
    goal = Cancel(account_id, order_id, request_id or UNSET)
    request = _idempotent(caller, "POST", "/api/order/cancel", f"cancel {account_id} {order_id}", fields(goal))
    return (yield from _settling(caller, goal, request))


def modify(caller: Caller, modify: Modify) -> Flow[OrderResult]:
    """Change the price or total volume of a live limit order. Only reducing the volume keeps its time priority."""
    asked = f"modify {modify.account_id} {modify.order_id}"
    body = {key: value for key, value in fields(modify).items() if key != "order_id"}
    path = f"/api/order/modify/{quote(modify.order_id, safe='')}"
    return (yield from _settling(caller, modify, _idempotent(caller, "PUT", path, asked, body)))


def cancel_all(
    caller: Caller, account_id: str, instrument_id: str | None = None, *, request_id: str | None = None
) -> Flow[CancelAllResult]:
    """Cancel every live order of an account, or those in one contract or in all months of a product.

    A retry does not cancel orders that were placed after the first attempt succeeded.
    """
    goal = CancelAll(account_id, instrument_id or UNSET, request_id or UNSET)
    asked = f"cancel all of {account_id}"
    done = yield from caller.send(_idempotent(caller, "POST", "/api/order/cancel-all", asked, fields(goal)))
    result = decode(done.data, CancelAllResult, asked)
    result.receipt = done.receipt
    return result


def _idempotent(caller: Caller, method: str, path: str, asked: str, body: dict[str, Any]) -> Request:
    """Build a request with an idempotency key: the caller's `request_id`, or else a generated one.

    If the node rejects a generated key, the request is sent again without it.
    """
    plain = Request(method, path, asked, encode(body), sent_id=body.get("request_id", ""), mutating=True)
    if plain.sent_id:
        return plain
    sent_id = caller.session.new_id()
    return msgspec.structs.replace(
        plain, body=encode(body | {"request_id": sent_id}), sent_id=sent_id, without_id=plain
    )


def _order_result(caller: Caller, request: Request) -> Flow[OrderResult]:
    done = yield from caller.send(request)
    result = decode(done.data, OrderResult, request.asked)
    result.receipt = done.receipt
    return result


def _settling(caller: Caller, goal: Cancel | Modify, request: Request) -> Flow[OrderResult]:
    try:
        return (yield from _order_result(caller, request))
    except errors.ClientError as error:
        refusal = error
    return (yield from settle_by_order(caller, goal, refusal))


def _look_up(caller: Caller, path: str, asked: str, sent_id: str = "") -> Flow[Done]:
    """Read the result of a write. A failure here must not suggest that the write was not executed."""
    try:
        return (yield from caller.send(Request("GET", path, asked)))
    except errors.Unavailable as error:
        raise errors.OutcomeUnknown(
            f"could not read the result: {error.message}", asked=asked, sent_id=sent_id
        ) from None
    except errors.ClientError as error:
        error.after_unknown = True
        raise


def settle_by_order(caller: Caller, goal: Cancel | Modify, refusal: errors.ClientError) -> Flow[OrderResult]:
    """Query an order to find out whether an earlier cancel or modification succeeded, after its retry was rejected.

    If the order shows that the earlier, unanswered attempt succeeded, return that result. Otherwise raise `refusal`,
    which is always final if the request had an id.
    """
    if refusal.sent_id or not (refusal.after_unknown and reconcile.may_have_succeeded(goal, refusal)):
        raise refusal
    path = f"/api/order/{quote(goal.order_id, safe='')}"
    done = yield from _look_up(caller, path, refusal.asked)
    result = reconcile.settled(goal, decode(done.data, Order, refusal.asked))
    if result is None:
        raise refusal
    return result


# History


def query(caller: Caller, request: Mapping[str, Any]) -> Flow[QueryResult]:
    """Run an SQL, structured or time series query on history. `request` is the body of `POST /api/data/query`."""
    done = yield from caller.send(Request("POST", "/api/data/query", "query", encode(request), share=QUESTION))
    return decode(done.data, QueryResult, "query")


def sql(caller: Caller, text: str) -> Flow[QueryResult]:
    """Run one SELECT statement on history, such as "SELECT * FROM trades"."""
    return (yield from query(caller, {"query_type": {"Sql": {"query": text}}}))


def export_query(
    caller: Caller, request: Mapping[str, Any], *, format: Literal["csv", "parquet", "json"] = "csv"
) -> Flow[bytes]:
    """Run a history query and return its result as the contents of an export file. Warns like `export`."""
    path = f"/api/data/export?format={format}"
    done = yield from caller.send(Request("POST", path, "export query", encode(request), raw=True, share=QUESTION))
    export_notes.warn(done.notes)
    return bytes(done.data)


# Node probes


def livez(caller: Caller, url: str) -> Flow[tuple[bool, dict[str, Any]]]:
    """Check that the node at `url` is alive. Returns the result and details; raises Unavailable if unreachable."""
    return (yield from caller.session.probe(url, "/livez"))


def readyz(caller: Caller, url: str) -> Flow[tuple[bool, dict[str, Any]]]:
    """Check that the node at `url` is ready to commit commands.

    Returns the result and reasons. Raises Unavailable if the node is unreachable.
    """
    return (yield from caller.session.probe(url, "/readyz"))


def health(caller: Caller, url: str) -> Flow[tuple[bool, dict[str, Any]]]:
    """Check that the node at `url` has a leader. Returns the result and reasons; raises Unavailable if unreachable."""
    return (yield from caller.session.probe(url, "/health"))
