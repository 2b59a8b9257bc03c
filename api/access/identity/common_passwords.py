"""A check against the most frequently leaked passwords, using zxcvbn's list.

The list is loaded on first use and then occupies 15 MB.
"""

from __future__ import annotations

from functools import cache

import trio

from api.access.identity.normalization import canonical_name
from api.base.errors import Malformed


@cache
def _common() -> frozenset[str]:
    from zxcvbn.frequency_lists import FREQUENCY_LISTS

    return frozenset(FREQUENCY_LISTS["passwords"])


async def refuse_common(field: str, password: str, username: str) -> None:
    """Raise Malformed if the password is a common one or equals the user name."""
    if canonical_name(password) == canonical_name(username):
        raise Malformed(f"{field}: must not be the same as the user name", zh="密码不能与用户名相同")
    if not _common.cache_info().currsize:
        await trio.to_thread.run_sync(_common)  # loading the list would hold up the event loop
    if password.lower() in _common():
        raise Malformed(
            f"{field}: this is one of the 30000 most common passwords; choose another", zh="该密码过于常见，请换一个"
        )
