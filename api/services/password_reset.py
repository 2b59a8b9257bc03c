"""Password reset emails, and security notifications about logins from new addresses and new API keys.

A reset code is single-use and short-lived. The exchange stores only its digest.
"""

from __future__ import annotations

import hmac
from base64 import urlsafe_b64encode
from hashlib import sha256
from typing import Final, NamedTuple

from api.access.audit.origin import address_in
from api.access.identity.attempt_limits import PER_ADDRESS, PER_NAME
from api.access.identity.client_address import address_key
from api.access.identity.normalization import canonical_name
from api.base.errors import ApiError, Malformed
from api.services.shared import Services
from node.exchange.commands import AllowReset
from node.exchange.events import NewPlaceSeen
from node.exchange.identity.users import User
from node.exchange.types import UserStatus
from qaexchange.bodies.credentials import trim

CODE_BYTES: Final = 24
LIFE_NS: Final = 30 * 60 * 10**9
SUBJECT: Final = "重置密码 / Reset your password"
TEXT: Final = """\
有人请求重置您在 {cluster} 的账号 {name} 的密码。请在 30 分钟内打开：
We received a request to reset the password of {name} at {cluster}. Open this link within 30 minutes:

{link}

如果不是您本人，请忽略本邮件：密码不会改变。
If you did not request this, ignore this email. Your password will not change.
"""
NEW_PLACE_SUBJECT: Final = "新地址登录 / Login from a new address"
NEW_PLACE_TEXT: Final = """\
您在 {cluster} 的账号 {name} 刚从新地址 {address} 登录（{client}）。
There was a login as {name} at {cluster} from a new address, {address} ({client}).

如果不是您本人，请在“设置”中结束该登录并修改密码：
If this was not you, revoke that session in the settings and change your password:

{link}
"""
NEW_KEY_SUBJECT: Final = "新的程序密钥 / New API key"
NEW_KEY_TEXT: Final = """\
您在 {cluster} 的账号 {name} 刚从 {address} 创建了程序密钥“{key}”（{may}）。
The API key "{key}" ({may}) was just created for {name} at {cluster}, from {address}.

如果不是您本人，请在“设置”中修改密码，并同时撤销所有密钥：
If this was not you, change your password in the settings and choose to revoke all API keys:

{link}
"""


def count(services: Services, name: str, origin: str) -> None:
    """Count a password reset request against the rate limits per IP address and per user name, whether or not the user
    exists. Raises a rate limit error (HTTP 429).
    """
    services.attempt_limiter.count(f"address {address_key(origin)}", PER_ADDRESS)
    services.attempt_limiter.count(f"name {canonical_name(name)}", PER_NAME)


class ResetMail(NamedTuple):
    """A password reset email, with the command that stores the hash of its reset code. Send the email only after that
    command has been committed.
    """

    command: AllowReset
    address: str
    text: str


def prepare_mail(services: Services, user: User | None) -> ResetMail | None:
    """Prepare a password reset email with a new reset code. Return None if the user is unknown, inactive or has no
    email address.
    """
    if user is None or user.status != UserStatus.ACTIVE or not user.email:
        return None
    code = f"{user.user_id}.{urlsafe_b64encode(services.context.security.random_bytes(CODE_BYTES)).decode()}"
    expires_ns = services.context.replica.log_time_ns() + LIFE_NS
    link = f"{_pages(services)}/#/reset?code={code}"
    text = TEXT.format(cluster=services.context.cluster, name=user.username, link=link)
    return ResetMail(AllowReset(user.user_id, _digest(code), expires_ns), user.email, text)


def _digest(code: str) -> str:
    return sha256(code.encode()).hexdigest()


def notify_new_address(services: Services, seen: NewPlaceSeen) -> None:
    post = services.context.process.mailer
    user = services.context.machine.users[seen.user_id]
    if post is not None and user.email:
        link = f"{_pages(services)}/#/me"
        text = NEW_PLACE_TEXT.format(
            cluster=services.context.cluster,
            name=user.username,
            address=address_in(seen.address),
            client=seen.client or "–",
            link=link,
        )
        post.send(user.email, NEW_PLACE_SUBJECT, text)


def notify_new_key(services: Services, user: User, key: str, may: list[str], origin: str) -> None:
    post = services.context.process.mailer
    if post is None or not user.email:
        return
    try:  # rate-limited, because email addresses are unverified and keys can be created as fast as orders
        services.attempt_limiter.count(f"keys {user.user_id}", PER_NAME)
    except ApiError:
        return
    text = NEW_KEY_TEXT.format(
        cluster=services.context.cluster,
        name=user.username,
        key=key,
        may=", ".join(may),
        address=origin,
        link=f"{_pages(services)}/#/me",
    )
    post.send(user.email, NEW_KEY_SUBJECT, text)


def _pages(services: Services) -> str:
    """Return the base URL for links in emails: the configured URL of the web pages, or else this node's API URL. The
    Host header is never used, as it can be forged.
    """
    post = services.context.process.mailer
    if post is not None and post.settings.pages:
        return post.settings.pages.rstrip("/")
    return next(one.api_url for one in services.context.replica.status().members if one.name == services.context.node)


def user_of(services: Services, code: str) -> User:
    """Return the user to whom a password reset code belongs. Raises Malformed if the code is invalid, used or
    expired.
    """
    code = trim(code)
    user = services.context.machine.users.get(code.partition(".")[0])
    if user is None or user.status != UserStatus.ACTIVE or not hmac.compare_digest(user.reset_digest, _digest(code)):
        raise _invalid_code()
    if user.reset_until_ns < services.context.replica.log_time_ns():
        raise _invalid_code()
    return user


def _invalid_code() -> Malformed:
    return Malformed(
        "code: invalid, already used or older than 30 minutes; request another email to reset your password",
        zh="重置链接无效、已使用或已超过 30 分钟，请重新申请",
    )
