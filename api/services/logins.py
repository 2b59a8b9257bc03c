"""Login with a user name and a password or API key. Every protocol that accepts a password uses this module.

Failures are counted in the replicated log, so that login delays survive a failover. They are counted by user and
address (`node.exchange.identity.credentials`), or by user alone below rules level 4.
"""

from __future__ import annotations

from typing import Final

from api.access.audit.origin import origin_of
from api.access.identity import api_keys
from api.access.identity.client_address import address_key
from api.access.identity.hash_queue import Priority, Requester, authenticated_requester
from api.access.identity.normalization import canonical_name
from api.access.identity.principal import Principal, lacks_factor
from api.access.identity.redaction import without_credentials
from api.access.identity.tokens import Claims, Grant
from api.access.limits import dead_credentials
from api.base.errors import (
    LOGIN_DELAYED,
    LOGIN_FAILED,
    SECOND_FACTOR_NEEDED,
    ApiError,
    Refused,
    Suspended,
    Unauthenticated,
    bootstrapping,
)
from api.services import password_reset, second_factor
from api.services.shared import Services
from node.exchange import rejects
from node.exchange.codec import encode_command, with_origin
from node.exchange.commands import Command, RecordAccess, RecordAttempt, RecordLogin
from node.exchange.events import CommandRejected, NewPlaceSeen
from node.exchange.identity import credentials
from node.exchange.identity.credentials import CLIENT_MAX
from node.exchange.identity.users import User
from node.exchange.types import UserStatus
from qaexchange.bodies.credentials import redact, trim_if_key

LOGIN_ID_BYTES: Final = 8


async def log_in(
    services: Services,
    name: str,
    password: str,
    origin: str,
    client: str,
    former: str | None = None,
    code: str | None = None,
) -> Principal:
    """Log a user in with a name and a password or API key, and start a session that can be revoked individually.

    `client` is the client program's name, `former` an Authorization header from an earlier login, and `code` the
    two-factor code. An unknown name takes the same time and gets the same error as a wrong password.

    Raises Unauthenticated; Refused for a frozen user; HTTP 429 after too many failures in a row; or Unavailable while a
    new cluster has no administrator yet.
    """
    await services.context.replica.read_now()  # a password that was changed through another node must not work here
    listed = services.context.machine.rules.keeps_logins
    login_id = services.context.security.random_bytes(LOGIN_ID_BYTES).hex() if listed else ""
    name, password = redact(name), trim_if_key(password)  # a key pasted as the name must not reach the audit trail
    if api_keys.is_key(password):
        user, claims = await _by_key(services, name, password, origin)
        if listed:
            attempt = RecordAttempt(user.user_id, True, address_key(origin), login_id, _sanitized(client))
            if services.context.machine.rules.marks_key_logins:  # older nodes would list it as the address
                origin = origin_of(origin, claims.grant.key_id)
            await _record(services, attempt, origin)
        if not claims.hold(user):
            raise Unauthenticated("the API key was revoked or its user was disabled during the login", LOGIN_FAILED)
        grant = claims.grant._replace(login_id=login_id)
        return Principal(user, Claims("", user.user_id, user.generation, claims.expires_s, grant))
    found = await services.names.find(name)
    if found is None and not services.context.market.is_bootstrapped():  # the administrator may not exist yet
        raise bootstrapping()
    device = services.tokens.device_of((former or "").partition(" ")[2].strip(), found)
    user = await check_password(
        services, found, password, origin, name=name, login_id=login_id, client=client, device=device, code=code or ""
    )
    if user.status != UserStatus.ACTIVE:  # frozen while the login was being recorded
        raise Refused(rejects.USER_FROZEN, f"user name {name!r}", zh=name)
    claims = Claims("", user.user_id, user.generation, 0, Grant(login_id))
    return Principal(user, claims, lacks_factor(services.context.machine, services.tokens, user, claims.grant))


async def _by_key(services: Services, name: str, key: str, origin: str) -> tuple[User, Claims]:
    """Log in with an API key. A wrong key does not delay later logins, because keys cannot be guessed. Raises
    Unauthenticated.
    """
    try:
        user, claims = api_keys.verify(key, services.context.machine.users, services.tokens.now_s(), origin)
        if name != user.user_id and canonical_name(name) != canonical_name(user.username):
            raise Unauthenticated(f"the API key does not belong to {name!r}")
    except Unauthenticated as error:
        dead_credentials.charge_login(services.rates, origin, key)
        user_id, key_id = api_keys.ids_in(key)
        if user_id not in services.context.machine.users:
            user_id = ""
        failure = RecordAccess("login", user_id, LOGIN_FAILED.code, str(error))
        await _record(services, failure, origin_of(origin, key_id))
        if isinstance(error, Suspended):
            raise Suspended(str(error), LOGIN_FAILED, zh=error.body.message_zh) from None
        raise Unauthenticated(str(error), LOGIN_FAILED) from None
    return user, claims


async def check_password(
    services: Services,
    user: User | None,
    password: str,
    origin: str,
    *,
    name: str = "",
    login_id: str = "",
    client: str = "",
    device: str = "",
    code: str | None = None,
    requester: User | None = None,
) -> User:
    """Verify a user's password and two-factor `code`, and return the user. `code=None` skips the two-factor check.

    Concurrent guesses are checked one at a time, each after the previous one was counted, so they cannot bypass the
    delay. An unknown `name` is treated the same way. `login_id` identifies the session being started, `device` comes
    from `Tokens.device_of`, and `requester` is the user whose token came with the request.

    Raises Unauthenticated; Refused for a frozen user, unless `code` is None; or 429 after too many failures in a row.
    """
    attempt = _Attempt(services, user, name, origin, device)
    attempt.check_delay()
    claimant = attempt.claimant if requester is None else authenticated_requester(requester, origin)
    async with services.passwords.turn(attempt.counted, claimant):
        attempt.check_delay()
        checked_hash = user.password_hash if user is not None else None
        fits = await services.passwords.matches(password, checked_hash, claimant)
        if user is None or not fits or user.password_hash != checked_hash:
            await attempt.record(False, login_id, _sanitized(client))
        elif requester is None or requester is user:  # an administrator who knows the password has not logged in
            await attempt.accept(user, code, login_id, _sanitized(client))
    # Reject the old password if it was changed during the check.
    if user is None or not fits or user.password_hash != checked_hash:
        raise Unauthenticated("user name or password is wrong", LOGIN_FAILED)
    return user


class _Attempt:
    """One login attempt, with the record of earlier failures."""

    def __init__(self, services: Services, user: User | None, name: str, origin: str, device: str) -> None:
        self._services = services
        self._user = user
        self._origin = origin
        self._place = address_key(origin)
        self._by_address = services.context.machine.rules.keeps_logins
        self._places = user.places if user is not None else services.unknown_users.places(name)
        place = self._places.get(self._place)
        self._device = device
        known = bool(device) or (place is not None and place.known)
        self.counted = user.user_id if user is not None else services.unknown_users.digest(name).hex()
        self.claimant = Requester(Priority.KNOWN if known else Priority.UNAUTHENTICATED, self.counted, self._place)
        if device and user is not None:
            self.claimant = authenticated_requester(user, origin)
        if known:  # queue separately, so that unknown clients cannot delay a known one
            self.counted += f" {device or self._place}"

    def check_delay(self) -> None:
        """Raise a rate limit error (HTTP 429) if logins are temporarily blocked because of earlier failed attempts."""
        failures = blocked_until_ns = 0
        if self._by_address:
            deciding = credentials.limiting_source(self._places, self._place, self._device)
            if deciding is not None:
                failures, blocked_until_ns = deciding.failures, deciding.blocked_until_ns
        elif self._user is not None:
            failures, blocked_until_ns = self._user.login_failures, self._user.blocked_until_ns
        wait_ns = blocked_until_ns - self._services.context.replica.log_time_ns()
        if wait_ns > 0:
            raise ApiError(
                LOGIN_DELAYED,
                f"{failures} logins in a row have failed; retry in {wait_ns / 1e9:.0f} s",
                retry="after_ms",
                retry_after_ms=-(-wait_ns // 1_000_000),
                zh=f"已连续失败 {failures} 次，需等待 {wait_ns / 1e9:.0f} 秒",
            )

    async def accept(self, user: User, code: str | None, login_id: str, client: str) -> None:
        """Check the two-factor code and record a successful login. Raises Unauthenticated or Refused.

        The user's credentials may change while this method waits for the commit. It checks them again afterwards,
        because such a change would not revoke the token that the caller is about to issue.
        """
        password_hash, factor = user.password_hash, user.factor
        if code is not None:
            await self._check_code(user, code, client)
            await self._check_active(user)
        while user.password_hash == password_hash:
            generation = user.generation
            await self.record(True, login_id, client)
            if code is not None and user.factor not in (factor, None):
                raise Unauthenticated(
                    "two-factor authentication was turned on during the login; send a code", SECOND_FACTOR_NEEDED
                )
            if user.generation == generation or not login_id or login_id in user.logins:
                return
            # A logout removed the session from the user's list. Record it again, so that it can be seen and revoked.

    async def _check_active(self, user: User) -> None:
        """Raise Refused if the user is frozen or deleted, and record the rejection in the audit trail."""
        if user.status != UserStatus.ACTIVE:
            code, detail = rejects.USER_FROZEN.code, "the password was right, but the user is frozen or deleted"
            await _record(self._services, RecordAccess("login", user.user_id, code, detail), self._origin)
            details = {"deleted": user.status == UserStatus.DELETED, "suspended": user.status == UserStatus.FROZEN}
            raise Refused(rejects.USER_FROZEN, f"user name {user.username!r}", details, zh=user.username)

    async def _check_code(self, user: User, code: str, client: str) -> None:
        """Raise Unauthenticated if the two-factor code is missing or wrong. Only a wrong code counts as a failed
        login.
        """
        try:
            await second_factor.use(self._services, user, code, self._origin)
        except Unauthenticated as error:
            if error.body.code == SECOND_FACTOR_NEEDED.code:
                detail = "the password was right, and the second factor not shown"
                await _record(
                    self._services, RecordAccess("login", user.user_id, error.body.code, detail), self._origin
                )
            else:
                await self.record(False, "", client)
            raise

    async def record(self, success: bool, login_id: str, client: str) -> None:
        """Record a login attempt in the replicated log. Raises ApiError or ConsensusError."""
        user = self._user
        command: Command
        if user is None:  # do not record the name: it may be a password typed in the wrong field
            credentials.record(self._places, self._place, False, self._services.context.replica.log_time_ns())
            command = RecordAccess("login", code=LOGIN_FAILED.code, detail="nobody has this name")
        elif self._by_address:
            command = RecordAttempt(user.user_id, success, self._place, login_id, client, self._device)
        else:
            command = RecordLogin(user.user_id, success)
        await _record(self._services, command, self._origin)


def _sanitized(client: str) -> str:
    """Sanitize a client program's name for the session list."""
    return "".join(letter if letter.isprintable() else " " for letter in without_credentials(client))[:CLIENT_MAX]


async def _record(services: Services, command: Command, origin: str) -> None:
    """Commit a login attempt to the replicated log, and email the user if it came from a new address. Raises ApiError
    or ConsensusError.
    """
    (receipt,) = await services.context.replica.submit([encode_command(with_origin(command, origin))])
    answer = receipt.result[0]
    if isinstance(answer, CommandRejected):
        raise Refused(answer.code, answer.detail)
    for event in receipt.result:
        if type(event) is NewPlaceSeen:
            password_reset.notify_new_address(services, event)
