"""Limits how many users one IP address may register per day, because the total number of users is limited and a user
name is never freed.

The quota shrinks as the exchange fills, like those in `node.exchange.limits.quotas`. It is counted by address because
the client is not a user yet. The leader keeps the counts, and a new leader starts from zero.
"""

from __future__ import annotations

from typing import Final

from api.access.identity.attempt_limits import DAY
from api.access.identity.client_address import address_key
from api.base.errors import Refused
from api.services.shared import Services
from node.exchange import rejects
from node.exchange.limits.quotas import Quota
from node.exchange.types import USERS_MAX

NAMES: Final = Quota(USERS_MAX, USERS_MAX, 250)  # per day; `fair` is enough for a classroom behind one address


def check(services: Services, origin: str, *, take: bool) -> None:
    """Check that an IP address may register another user, and count the registration if `take` is set.

    Raises a rate limit error (HTTP 429), or Refused if the exchange has room only for users that administrators create.
    """
    taken = len(services.context.machine.users)
    most = NAMES.of_one(taken)
    if not most:
        detail = f"{taken} of {NAMES.whole} user names are taken; only administrators can create the remaining users"
        raise Refused(rejects.BAD_USER_PARAMETERS, detail, zh="用户数接近上限，请联系管理员创建用户")
    if most < NAMES.plenty:
        ask = services.attempt_limiter.count if take else services.attempt_limiter.check
        ask(f"names {address_key(origin)}", most, DAY)
