"""A user's authentication state: failed login counters, login sessions, API keys and two-factor authentication.

Attackers guess passwords from many addresses at once, so failures are counted per source: an address or an IPv6 client
network. A source from which the user has logged in has only its own counter, which attackers elsewhere cannot raise.
All unknown sources also share one counter with a higher threshold, which limits distributed guessing. Because many
people may share an address, a device that presents the token of an earlier login gets its own counter.
"""

from __future__ import annotations

from typing import Final

FAILURES_FREE: Final = 4  # consecutive failures per source without a delay; each further one doubles it
UNKNOWN_FAILURES_FREE: Final = 50  # the same for all unknown sources together
DELAY_NS: Final = 10**9  # the first delay
DELAY_NS_MAX: Final = 15 * 60 * 10**9
FORGOTTEN_NS: Final = 24 * 3_600 * 10**9  # a counter resets after a day without failures
PLACES_MAX: Final = 32  # known and unknown sources per user, each; the least recently used is evicted
UNKNOWN_SOURCES: Final = ""  # name of the counter that all unknown sources share

LOGINS_MAX: Final = 100  # newest logins listed per user
LOGINS_ENDED_MAX: Final = 1_000  # revoked logins retained per user
ENDED_NS: Final = 31 * 24 * 3_600 * 10**9  # retention of revoked logins; no token lives longer
ACTIVE_LOGINS_MAX: Final = 100_000  # of all users, while an idle timeout applies
LOGINS_PER_COMMAND_MAX: Final = 1_000
BEFORE_KEY: Final = " key "  # in an `origin`, between the client's address and the id of its API key
CLIENT_MAX: Final = 200  # characters of the client name

KEYS_MAX: Final = 50  # per user
KEY_ADDRESSES_MAX: Final = 20  # allowed addresses per key
RECOVERY_CODES_MAX: Final = 10
SCOPE_READ: Final = 0x1
SCOPE_TRADE: Final = 0x2
SCOPE_WITHDRAW: Final = 0x4
SCOPE_MANAGE: Final = 0x8  # from rules level 15
SCOPES_MASK: Final = 0x7  # the scopes of every rules level
ISSUER_INACTIVE: Final = 0x1  # a key's issuer is not an active administrator now
ISSUER_RESET: Final = 0x2  # the password of a key's issuer was reset, and nobody has taken the key over since


class LoginSource:
    """An address or device from which logins are attempted, with its count of consecutive failures."""

    __slots__ = ("blocked_until_ns", "failed_ns", "failures", "known", "name")

    def __init__(self, name: str) -> None:
        self.name = name
        self.known = False  # the user has logged in from here
        self.failures = 0
        self.failed_ns = 0  # time of the last failure
        self.blocked_until_ns = 0  # log time; 0: not blocked

    def fail(self, free: int, time_ns: int) -> None:
        """Count a failed login. The first `free` consecutive failures cause no delay, the next blocks logins for a
        second, and each further one doubles the delay.
        """
        if time_ns - self.failed_ns > FORGOTTEN_NS:
            self.failures = 0
        self.failures += 1
        self.failed_ns = time_ns
        over = self.failures - free
        if over > 0:
            doublings = min(over - 1, DELAY_NS_MAX.bit_length())  # more would exceed the maximum delay anyway
            self.blocked_until_ns = time_ns + min(DELAY_NS << doublings, DELAY_NS_MAX)

    def forgive(self) -> None:
        self.failures = self.failed_ns = self.blocked_until_ns = 0


LoginSources = dict[str, LoginSource]  # by name, most recently used last


def record(places: LoginSources, address: str, success: bool, time_ns: int, device: str = "") -> LoginSource:
    """Count a login attempt, and return the failure counter (of an address or a device) that now determines its delay.
    The caller must have verified `device`.
    """
    name = address if success or not device else device
    source = places.pop(name, None) or LoginSource(name)
    if success:
        if device:  # leave the counter of others at this address unchanged
            places.pop(device, None)
        else:
            source.forgive()
        source.known = True
    elif device:
        source.known = True
        source.fail(FAILURES_FREE, time_ns)
    else:
        source.fail(FAILURES_FREE, time_ns)
        if not source.known:
            places.setdefault(UNKNOWN_SOURCES, LoginSource(UNKNOWN_SOURCES)).fail(UNKNOWN_FAILURES_FREE, time_ns)
    places[name] = source
    alike = [other.name for other in places.values() if other.known == source.known and other.name != UNKNOWN_SOURCES]
    if len(alike) > PLACES_MAX:
        del places[alike[0]]
    return limiting_source(places, address, device) or source


def limiting_source(places: LoginSources, address: str, device: str = "") -> LoginSource | None:
    """Return the failure counter that determines the delay for a login from this address or device, or None if there is
    none.
    """
    if device:
        return places.get(device)
    source = places.get(address)
    if source is not None and source.known:
        return source
    unknown = places.get(UNKNOWN_SOURCES)
    if source is None or (unknown is not None and unknown.blocked_until_ns > source.blocked_until_ns):
        return unknown
    return source


def is_new(places: LoginSources, address: str) -> bool:
    """Return True if the user has logged in before, but never from this address."""
    source = places.get(address)
    return not (source is not None and source.known) and any(other.known for other in places.values())


class Login:
    """A login session. A revoked login is retained until its last token has expired."""

    __slots__ = ("began_ns", "client", "ended_ns", "login_id", "new_place", "origin")

    def __init__(self, login_id: str, began_ns: int, origin: str, client: str) -> None:
        self.login_id = login_id
        self.began_ns = began_ns
        self.origin = origin
        self.client = client
        self.ended_ns = 0  # 0: not revoked
        self.new_place = False  # the user's first login from this address


Logins = dict[str, Login]  # by id, oldest first


def begin(logins: Logins, login: Login, time_ns: int, keys_first: bool = False) -> None:
    """Add a new login session to a user's session list. If the list is full, the oldest session is no longer listed,
    but stays valid. With `keys_first`, a session of an API key goes first, since revoking the key still ends it.
    """
    for old in [one for one in logins.values() if one.ended_ns and time_ns - one.ended_ns > ENDED_NS]:
        del logins[old.login_id]
    logins[login.login_id] = login
    listed = [one.login_id for one in logins.values() if not one.ended_ns]
    if len(listed) <= LOGINS_MAX:
        return
    by_key = (login_id for login_id in listed[:-1] if keys_first and BEFORE_KEY in logins[login_id].origin)
    del logins[next(by_key, listed[0])]


class ApiKey:
    """An API key. Only its digest is stored."""

    __slots__ = (
        "addresses",
        "created_ns",
        "digest",
        "expires_ns",
        "issued_by",
        "issuer_key_id",
        "key_id",
        "name",
        "roles",
        "scopes",
        "suspension",
    )

    def __init__(self, key_id: str, name: str, digest: str, scopes: int, created_ns: int) -> None:
        self.key_id = key_id
        self.name = name
        self.digest = digest
        self.scopes = scopes
        self.created_ns = created_ns
        self.expires_ns = 0  # log time; 0: never
        self.addresses: list[str] = []  # allowed client addresses or networks; empty: any
        self.roles = 0  # the user's roles at its creation, which it never exceeds; 0 below rules level 15
        self.issued_by = ""  # the administrator who issued it to a customer; empty if its user created it
        self.issuer_key_id = ""  # the API key that this administrator used, if any
        self.suspension = 0  # mask of the reasons ISSUER_… why an issued key does not work now


class SecondFactor:
    """A user's two-factor setup: the TOTP secret and the recovery codes.

    The secret is encrypted with a key that is not in the state, so only the API can verify a code. The state machine
    ensures that each code is used once.
    """

    __slots__ = ("recovery", "sealed", "set_ns", "step")

    def __init__(self, sealed: str, step: int, recovery: list[str], set_ns: int) -> None:
        self.sealed = sealed
        self.step = step  # time step of the last accepted code
        self.recovery = recovery  # digests of the unused recovery codes
        self.set_ns = set_ns
