"""Request bodies of the `/admin/corrections` routes. The docstrings appear in OpenAPI."""

from __future__ import annotations

from typing import Annotated

from msgspec import Meta

from api.base.schemas.trading import Body, Id, LogIndex, PreviewToken, Text, Units
from node.exchange.texts import REASON_MAX


class Correction(Body, frozen=True, kw_only=True):
    """The fields shared by all requests in which an administrator corrects a mistake.

    With `dry_run`, the response is a preview and nothing changes.
    """

    reason: Annotated[str, Meta(min_length=1, max_length=REASON_MAX)]
    request_id: Text = ""
    dry_run: bool = False
    preview_token: PreviewToken | None = None


class CancelOrders(Correction, frozen=True, kw_only=True):
    """A request to cancel one order or conditional order by `order_id`, or all orders of `account_id`."""

    account_id: Id | None = None  # Cancel all orders of this account.
    order_id: Id | None = None  # Cancel this order (`O…`) or conditional order (`C…`).


class AdjustCash(Correction, frozen=True, kw_only=True):
    """A request to credit an account, or debit it if `amount` is negative.

    `corrects` is the log index of the mistaken command that this adjustment makes up for.
    """

    account_id: Id
    amount: Units  # Yuan to credit, or to debit if negative.
    corrects: Annotated[int, Meta(ge=1, le=2**53)] | None = None  # The `log_index` of the mistake, for the record.
    unless_equal_after: LogIndex | None = None  # Reject this payment if an equal one has a later `log_index`.


class Relist(Correction, frozen=True, kw_only=True):
    """A request to undo a delisting. With `suspended`, the instrument does not trade until it is resumed."""

    instrument_id: Id
    suspended: bool = False  # Keep it suspended until it is resumed. A suspended product's month always is.


class CallOffLiquidation(Correction, frozen=True, kw_only=True):
    """A request to stop the running forced liquidation of an account."""

    account_id: Id
