"""Rate limits for keys and tokens that the exchange rejects.

The first use of such a credential counts against its address, like any guess. Its repeats have a limit of their own.
A program that keeps sending a revoked key therefore cannot use up the logins of a campus that shares its address.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from hashlib import blake2b

from api.access.limits.rate import Rates
from api.base.errors import Unauthenticated


def charge_request(rates: Rates, address: str, credential: str) -> None:
    """Count a request whose key or token was rejected or missing. Raises ApiError with status 429."""
    if not credential:
        rates.address_requests.take(address)
        return
    name = _bucket_name(address, credential)
    if name not in rates.dead_credentials:
        rates.address_requests.take(address)
    rates.dead_credentials.take(name)


def charge_login(rates: Rates, address: str, credential: str) -> None:
    """Count a login whose key or token was rejected. Raises ApiError with status 429.

    Every login counts against its address before it is read, so a repeat is refunded there. A login may write an audit
    record, so the repeats of all credentials share one limit for the address.
    """
    name = _bucket_name(address, credential)
    is_repeat = name in rates.dead_credentials
    rates.dead_credentials.of(name)
    if is_repeat:
        rates.address_requests.of(address).owe(-1)
        rates.dead_credentials.take(address)


@contextmanager
def checking_login(rates: Rates, address: str, credential: str) -> Iterator[None]:
    """Call `charge_login` if the enclosed code rejects the key or token."""
    try:
        yield
    except Unauthenticated:
        charge_login(rates, address, credential)
        raise


def _bucket_name(address: str, credential: str) -> str:
    digest = blake2b(credential.encode(errors="replace"), digest_size=16).hexdigest()
    return f"{address} {digest}"
