"""Sends email to users in the background, through the SMTP server in `[mail]` of `cluster.toml`.

A request never waits for its email to be sent, because response times must not reveal whether a user has an email
address.
"""

from __future__ import annotations

import logging
import smtplib
import ssl
from collections.abc import Callable
from contextlib import closing, suppress
from email.message import EmailMessage
from email.utils import formatdate, make_msgid
from typing import Final

import trio

from api.access.identity import email_addresses
from api.base.settings import MailSettings
from consensus.network.tls_socket import clearing_errors

WAITING_MAX: Final = 1_000  # queued mails, and as many that wait for a retry; further ones are dropped and logged
TIMEOUT_S: Final = 20.0
# Delays before each retry. Greylisting usually lasts five minutes, and a password reset link expires after thirty.
RETRY_DELAYS_S: Final = (5.0, 60.0, 300.0, 900.0)

log = logging.getLogger(__name__)


class Mailer:
    """A queue of outgoing email. The SMTP password is read again for every email, so an operator can change it."""

    def __init__(
        self, settings: MailSettings, password: Callable[[], str], trust: Callable[[], ssl.SSLContext] | None = None
    ) -> None:
        self.settings = settings
        self._password = password
        self._trust = trust or ssl.create_default_context
        self._put, self._take = trio.open_memory_channel[EmailMessage](WAITING_MAX)
        self._connection = trio.Lock()  # one SMTP connection at a time

    def send(self, address: str, subject: str, text: str) -> None:
        """Queue an email for sending. A failure is logged, and does not fail the request that caused the email."""
        if email_addresses.problem(address):
            log.warning("an email was dropped: the user's stored email address is not valid")
            return
        try:
            self._put.send_nowait(self._message(address, subject, text))
        except trio.WouldBlock:
            log.warning("an email was dropped: the queue is full (%d emails)", WAITING_MAX)
        except Exception:
            log.exception("an email was dropped: it could not be composed")

    def _message(self, address: str, subject: str, text: str) -> EmailMessage:
        message = EmailMessage()
        message["From"], message["To"], message["Subject"] = self.settings.sender, address, subject
        message["Date"], message["Message-ID"] = formatdate(), make_msgid(domain=self.settings.sender.partition("@")[2])
        message.set_content(text, cte="base64")  # 8-bit text would need the server's 8BITMIME
        if [one.addr_spec for one in message["To"].addresses] != [address]:  # it decodes `=?utf-8?q?…?=`, for example
            raise ValueError("the email address is unsafe: in the To header, it would be read as a different address")
        return message

    async def run(self, on_failure: Callable[[], None] = lambda: None) -> None:
        """Send queued emails until cancelled. `on_failure` is called for each failed attempt, except a rejected
        recipient.
        """
        async with trio.open_nursery() as retries:
            async for message in self._take:
                if not await self._attempt(message, on_failure):
                    continue
                if len(retries.child_tasks) < WAITING_MAX:
                    retries.start_soon(self._retry, message, on_failure)
                else:
                    log.warning("an email was dropped: the retry queue is full (%d emails)", WAITING_MAX)

    async def _retry(self, message: EmailMessage, on_failure: Callable[[], None]) -> None:
        for delay_s in RETRY_DELAYS_S:
            await trio.sleep(delay_s)
            if not await self._attempt(message, on_failure):
                return
        log.warning("an email was dropped after %d failed attempts to send it", len(RETRY_DELAYS_S) + 1)

    async def _attempt(self, message: EmailMessage, on_failure: Callable[[], None]) -> bool:
        """Try once to send an email, and return True if it should be retried.

        The SMTP server's reply text is not logged, because it may contain the email address.
        """
        try:
            async with self._connection:
                await trio.to_thread.run_sync(self._send_smtp, message, abandon_on_cancel=True)
            return False
        except smtplib.SMTPRecipientsRefused as error:
            code = max(code for code, _ in error.recipients.values())
            why, transient = f"the server rejected the recipient with code {code}", 400 <= code < 500
        except smtplib.SMTPResponseException as error:
            why, transient = f"the server replied {error.smtp_code}", 400 <= error.smtp_code < 500
            on_failure()
        except Exception as error:
            why, transient = f"{type(error).__name__}: {error}", True
            on_failure()
        log.warning(
            "background task mail failed to send through %s:%d: %s", self.settings.host, self.settings.port, why
        )
        return transient

    def _send_smtp(self, message: EmailMessage) -> None:
        """Send a message over SMTP, blocking. Raises OSError, SMTPException or ValueError."""
        settings = self.settings
        if settings.tls == "tls":
            server: smtplib.SMTP = smtplib.SMTP_SSL(
                settings.host, settings.port, timeout=TIMEOUT_S, context=clearing_errors(self._trust())
            )
        else:
            server = smtplib.SMTP(settings.host, settings.port, timeout=TIMEOUT_S)
        with closing(server):
            if settings.tls == "starttls":
                server.starttls(context=clearing_errors(self._trust()))
            if settings.user:
                server.login(settings.user, self._password())
            server.send_message(message)
            with suppress(OSError):  # the server has taken the message, whatever it replies to QUIT
                server.quit()
