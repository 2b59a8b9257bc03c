"""Routes for resetting a forgotten password by email, and for setting the email address."""

from __future__ import annotations

from typing import Final

from api.access.identity import email_addresses
from api.access.identity.common_passwords import refuse_common
from api.access.identity.hash_queue import authenticated_requester
from api.access.identity.permissions import PUBLIC, SELF_SERVICE
from api.base.errors import Malformed, Refused
from api.base.schemas import admin as schemas
from api.rest.identity.recent_login import reauthenticate
from api.rest.route import Call, Result, Route, write
from api.services import password_reset
from node.exchange import rejects
from node.exchange.commands import ChangeEmail, ChangePassword, RecordAccess, ResetPassword, SetProfile
from qaexchange.bodies.logins import MailSent


async def ask(call: Call) -> Result:
    """Request a password reset email. The response is the same if the user does not exist or has no email address."""
    if call.context.process.mailer is None:
        raise Malformed(
            "this exchange does not send email; ask an administrator to reset the password",
            zh="本交易所不发送邮件，请联系管理员重置密码",
        )
    if not call.context.machine.rules.has_factors:
        level = call.context.machine.rules.level
        raise Refused(
            rejects.RULES_NOT_RAISED,
            f"password reset by email is not supported at rules level {level}; run `qaexchange upgrade`",
            zh=f"当前规则级别为 {level}，请联系管理员升级",
        )
    body: schemas.ForgotPassword = call.body
    password_reset.count(call.services, body.username, call.origin)
    user = await call.services.names.find(body.username)
    reset_mail = password_reset.prepare_mail(call.services, user)
    if user is None or reset_mail is None:  # log a command either way, so that timing reveals nothing
        await call.submit(RecordAccess("password forgotten"))
    else:
        await call.submit(reset_mail.command)
        # Skip the email if the address changed just before the code was stored: such a change does not invalidate the
        # code.
        if user.email == reset_mail.address:
            call.context.process.mailer.send(reset_mail.address, password_reset.SUBJECT, reset_mail.text)
    return Result(MailSent("if this user has an email address, a reset link is on its way; it is valid for 30 minutes"))


async def choose(call: Call) -> Result:
    """Set a new password with the single-use code from a reset email.

    All of the user's tokens and API keys are revoked. Two-factor authentication stays on.
    """
    body: schemas.ChooseForgotten = call.body
    user = password_reset.user_of(call.services, body.code)
    await refuse_common("new_password", body.new_password, user.username)
    password_hash = await call.services.passwords.hash(body.new_password, authenticated_requester(user, call.origin))
    password_reset.user_of(call.services, body.code)  # the code may have become invalid during hashing
    if call.context.machine.rules.checks_askers:
        return await call.submit(ResetPassword(user.user_id, password_hash, user.reset_digest, user.user_id))
    return await call.submit(ChangePassword(user.user_id, password_hash, user.user_id, user.generation))


async def set_email(call: Call) -> Result:
    """Set your email address. An empty address turns email off."""
    body: schemas.SetEmail = call.body
    email_addresses.checked(body.email)
    user = await reauthenticate(call, body.password, body.code)
    email, login_id = body.email.lower(), call.principal.claims.grant.login_id
    if call.context.machine.rules.checks_askers:
        return await call.submit(ChangeEmail(user.user_id, email, user.user_id, user.generation, login_id))
    return await call.submit(SetProfile(user.user_id, user.phone, email, user.real_name, user.user_id))


ROUTES: Final[tuple[Route, ...]] = (
    write("POST", "/api/auth/forgot", PUBLIC, ask, schemas.ForgotPassword),
    write("POST", "/api/auth/reset", PUBLIC, choose, schemas.ChooseForgotten),
    write("PUT", "/api/auth/email", SELF_SERVICE, set_email, schemas.SetEmail),
)
