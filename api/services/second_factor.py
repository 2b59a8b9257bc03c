"""Two-factor authentication with TOTP codes (RFC 6238) and recovery codes.

The secret is stored encrypted in the state (`api.access.identity.seals`). The API server verifies a code, and the
exchange ensures that it is used only once (`node.exchange.identity.two_factor`), so an observed code cannot be replayed
on any node.
"""

from __future__ import annotations

import hmac
from base64 import b32encode
from collections.abc import Callable
from hashlib import sha256
from typing import Final, NamedTuple

import pyotp

from api.access.identity.seals import HOW, Seals, UnsealError
from api.base.errors import (
    SECOND_FACTOR_NEEDED,
    SECOND_FACTOR_WRONG,
    SERVICE_UNAVAILABLE,
    Refused,
    Unauthenticated,
    Unavailable,
)
from api.services.shared import Services
from node.exchange import rejects
from node.exchange.codec import encode_command, with_origin
from node.exchange.commands import UseCode
from node.exchange.events import CommandRejected
from node.exchange.identity.credentials import RECOVERY_CODES_MAX, SecondFactor
from node.exchange.identity.users import User
from qaexchange.bodies.credentials import normalize_code

STEP_S: Final = 30
DRIFT_STEPS: Final = 1  # RFC 6238 5.2: allows for clock drift and typing time
DIGITS: Final = 6
SECRET_BYTES: Final = 20  # RFC 4226 4: 160 bits are recommended
RECOVERY_BYTES: Final = 15  # 120 bits as 24 letters, enough for a plain hash to protect
_GROUP: Final = 4
SETUP_S: Final = 15 * 60
KEYS_INSTEAD: Final = "Programs should log in with an API key instead: `qaexchange key create`"


class NewSecret(NamedTuple):
    """A new TOTP secret for an authenticator app. `setup` is an encrypted copy, which the client sends back with its
    first code.
    """

    secret: str
    uri: str
    setup: str


def begin(services: Services, user: User) -> NewSecret:
    """Start two-factor setup by generating a TOTP secret. It takes effect only once the user confirms it with a code.
    Raises Unavailable.
    """
    secret = b32encode(services.context.security.random_bytes(SECRET_BYTES)).decode()
    uri = pyotp.TOTP(secret).provisioning_uri(name=user.username, issuer_name=f"qaexchange {services.context.cluster}")
    expires_s = int(services.tokens.now_s()) + SETUP_S
    setup = services.context.security.seals.seal(_setup_purpose(user), f"{expires_s} {secret}".encode())
    return NewSecret(secret, uri, setup)


def confirmed(services: Services, user: User, setup: str, code: str) -> tuple[str, int]:
    """Verify the first code from a newly set up authenticator app. Return the encrypted TOTP secret and the code's time
    step.

    Raises Refused or Unauthenticated.
    """
    now_s = services.tokens.now_s()
    try:
        expires_s, secret = services.context.security.seals.open(_setup_purpose(user), setup).decode().split()
    except UnsealError:
        detail = "`setup` does not match your last POST /api/auth/second-factor; request a new secret"
        raise Refused(rejects.BAD_FACTOR, detail, zh="本次设置已失效，请重新开始") from None
    if int(expires_s) < now_s:
        raise Refused(
            rejects.BAD_FACTOR,
            f"the two-factor setup is older than {SETUP_S // 60} minutes; request a new secret",
            zh=f"本次设置已超过 {SETUP_S // 60} 分钟，请重新开始",
        )
    step = _step_of(secret, code, now_s)
    if step is None:
        raise _wrong()
    return services.context.security.seals.seal(_secret_purpose(user), secret.encode()), step


def _setup_purpose(user: User) -> str:
    return f"second factor to be {user.user_id} {user.generation}"


def _secret_purpose(user: User) -> str:
    return f"second factor {user.user_id}"


def recovery_codes(random_bytes: Callable[[int], bytes]) -> list[str]:
    """Generate single-use recovery codes, for a user who loses the authenticator app."""
    made = [b32encode(random_bytes(RECOVERY_BYTES)).decode().lower() for _ in range(RECOVERY_CODES_MAX)]
    return ["-".join(code[at : at + _GROUP] for at in range(0, len(code), _GROUP)) for code in made]


def digest(recovery_code: str) -> str:
    """Hash a recovery code, ignoring case, spaces and punctuation.

    >>> digest("abcd-efgh") == digest(" ABCD EFGH")
    True
    """
    return sha256(
        "".join(letter for letter in normalize_code(recovery_code).lower() if letter.isalnum()).encode()
    ).hexdigest()


async def use(services: Services, user: User, code: str, origin: str) -> None:
    """Verify a user's two-factor code and mark it as used. Raises Unauthenticated for a wrong or used code, ApiError or
    ConsensusError.
    """
    factor = user.factor
    if factor is None:
        return
    if not code.strip():
        raise Unauthenticated(
            f"the password is correct, but a two-factor code is required: set `code` to the {DIGITS} digits in your "
            f"authenticator app, or to a recovery code. {KEYS_INSTEAD}",
            SECOND_FACTOR_NEEDED,
        )
    command = _read(services, user, factor, code)
    (receipt,) = await services.context.replica.submit([encode_command(with_origin(command, origin))])
    answer = receipt.result[0]
    if isinstance(answer, CommandRejected):
        if answer.code == rejects.CODE_USED.code:
            raise Unauthenticated(
                "the two-factor code has already been used; wait for the next one",
                SECOND_FACTOR_WRONG,
                zh="该验证码已使用，请等待下一个",
            )
        raise Refused(answer.code, answer.detail)


def _read(services: Services, user: User, factor: SecondFactor, code: str) -> UseCode:
    """Verify a two-factor code, and return the command that marks it as used. Raises Unauthenticated or Unavailable."""
    digits = normalize_code(code)
    if len(digits) != DIGITS or not (digits.isascii() and digits.isdecimal()):
        hashed = digest(code)
        if not any(hmac.compare_digest(hashed, left) for left in factor.recovery):
            raise _wrong()
        return UseCode(user.user_id, recovery=hashed)
    step = _step_of(_secret_of(services.context.security.seals, user, factor), digits, services.tokens.now_s())
    if step is None:
        raise _wrong()
    return UseCode(user.user_id, step)


def _secret_of(seals: Seals, user: User, factor: SecondFactor) -> str:
    try:
        return seals.open(_secret_purpose(user), factor.sealed).decode()
    except UnsealError as error:
        raise Unavailable(
            SERVICE_UNAVAILABLE,
            f"this node can check only recovery codes, because it cannot decrypt the TOTP secret ({error}). Give it "
            f"the sealing.json of the cluster where this user set up two-factor authentication; {HOW}",
            zh="本节点缺少加密密钥，只能使用恢复码",
        ) from None


def _step_of(secret: str, code: str, now_s: float) -> int | None:
    """Return the 30-second TOTP time step in which `code` is valid, allowing for clock drift, or None if the code is
    wrong.
    """
    app = pyotp.TOTP(secret)
    now = int(now_s) // STEP_S
    steps = range(now - DRIFT_STEPS, now + DRIFT_STEPS + 1)
    code = normalize_code(code)
    return next((step for step in steps if hmac.compare_digest(app.generate_otp(step), _ascii(code))), None)


def _ascii(text: str) -> str:
    return text if text.isascii() else ""


def _wrong() -> Unauthenticated:
    return Unauthenticated(
        "the two-factor code is wrong or has expired; check that your phone's clock is correct",
        SECOND_FACTOR_WRONG,
        zh="请确认验证码未过期，且手机时间准确",
    )
