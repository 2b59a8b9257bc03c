"""Applies the per-user rate limits to socket requests.

A frame is charged once per request type, so an array's orders are all accepted or all rejected, and likewise its
cancels. `ping` and malformed messages are free, because rejecting them costs as much as answering them.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable
from operator import attrgetter
from typing import Any, Final

from api.backend.requests import QUERIES, ROW_REQUESTS
from api.errors import ApiError
from api.limits.rate import Buckets, Rates
from api.ws import requests as rq

_BUCKETS: Final[dict[type, Callable[[Rates], Buckets]]] = {
    rq.SubmitOrder: attrgetter("orders"),
    **dict.fromkeys((rq.CancelOrder, rq.ModifyOrder, rq.CancelAll), attrgetter("cancels")),
    **dict.fromkeys((rq.Auth, rq.Subscribe, rq.Unsubscribe, *QUERIES), attrgetter("socket_requests")),
}


def charge(rates: Rates, user_id: str, message: Any) -> dict[type, ApiError]:
    """Count a request, or a list of them, against the user's rate limits. Return the resulting errors by request
    type.
    """
    kinds = _counted(message) if type(message) is list else ((type(message), 1),)
    refusals: dict[type, ApiError] = {}
    for row_kind, count in kinds:
        kind = ROW_REQUESTS.get(row_kind, row_kind)
        buckets = _BUCKETS.get(kind)
        if buckets is not None:
            try:
                buckets(rates).take(user_id, count)
            except ApiError as refusal:
                refusals[kind] = refusal
    return refusals


def _counted(requests: list[Any]) -> Iterable[tuple[type, int]]:
    """Return each type of request in a list, with the number of such requests."""
    return Counter(map(type, requests)).items() if len(requests) != 1 else ((type(requests[0]), 1),)
