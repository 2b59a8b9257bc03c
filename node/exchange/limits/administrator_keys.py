"""The idempotency keys of what administrators do for customers, from rules level 16 (RULES.md, at-most-once).

A key belongs to its subject: the customer's account, or the customer herself if the request opens one. A colleague's
request with that key therefore finds the first result. The keys count against nobody's quota, and only other keys of
this store evict them. The oldest go first, because a back end repeats its recent requests.
"""

from collections import OrderedDict
from typing import TYPE_CHECKING, Final

from node.exchange import rejects
from node.exchange.messages import Message
from node.exchange.rejects import Refused
from node.exchange.types import REQUEST_MEMORY_NS, REQUESTS_MAX, REQUESTS_OF_ALL_KEPT

if TYPE_CHECKING:
    from node.exchange.limits.idempotency import Request

EVICTIONS_PER_KEY: Final = 2  # more than one, so that the store shrinks again after a burst


class AdministratorKeys:
    """The first result of each administrator's request, by its subject and key."""

    __slots__ = ("results",)

    def __init__(self) -> None:
        # By subject and request id, oldest first, and then by the sender's id.
        self.results: OrderedDict[tuple[str, str], dict[str, Request]] = OrderedDict()

    def get(self, subject: str, request_id: str, by: str) -> Request | None:
        return self.results.get((subject, request_id), {}).get(by)

    def executed(self, subject: str, request_id: str) -> list[tuple[str, Request]]:
        """Return the sender and the result of each request with this key that was not rejected."""
        senders = self.results.get((subject, request_id), {})
        return [(by, request) for by, request in senders.items() if not request.code]

    def make_room(self, now_ns: int) -> None:
        """Evict the oldest keys if there are too many. Raises Refused if the store is full of recent ones."""
        for _ in range(min(EVICTIONS_PER_KEY, len(self.results) + 1 - REQUESTS_OF_ALL_KEPT)):
            oldest = next(iter(self.results.values()))
            if any(request.time_ns >= now_ns - REQUEST_MEMORY_NS for request in oldest.values()):
                break
            self.results.popitem(last=False)
        if len(self.results) >= REQUESTS_MAX:
            raise Refused(rejects.REQUEST_MEMORY_FULL, Message("administrator_ids_full", most=REQUESTS_MAX))

    def add(self, subject: str, request_id: str, by: str, request: Request) -> None:
        self.results.setdefault((subject, request_id), {})[by] = request
        self.results.move_to_end((subject, request_id))
