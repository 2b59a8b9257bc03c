"""Password reset and new-address emails, sent to a real local SMTP server."""

from __future__ import annotations

import re
from collections.abc import AsyncIterator, Iterator
from email import message_from_bytes
from email.message import Message
from email.policy import default
from pathlib import Path
from typing import Any
from urllib.parse import unquote

import pytest
import trio
from aiosmtpd.controller import Controller
from aiosmtpd.smtp import AuthResult, LoginPassword

from api.access.identity import attempt_limits
from api.access.identity.mail import Mailer
from api.base.settings import MailSettings
from api.services import password_reset
from node.exchange import rejects
from node.exchange.commands import RegisterUser
from node.exchange.types import Role
from node.ops.local.ports import free_ports
from tests.api.access.identity.test_login_policy import ELSEWHERE, log_in, register
from tests.api.exchange import PASSWORD, Node, client, exchange

PAGES = "https://exchange.example.com"


class Mailbox:
    """The messages that the server accepted. It defers the first one for `later@example.com`, like a busy server."""

    def __init__(self) -> None:
        self.mails: list[Message] = []
        self.refused = 0
        self.recipients: list[str] = []  # of every RCPT command
        self.rcpt_replies: dict[str, list[str]] = {}  # by address: the replies before it is accepted
        self.quit_reply = "221 bye"

    async def handle_QUIT(self, _server: Any, _session: Any, _envelope: Any) -> str:
        return self.quit_reply

    async def handle_RCPT(self, _server: Any, _session: Any, envelope: Any, address: str, _options: Any) -> str:
        self.recipients.append(address)
        if self.rcpt_replies.get(address):
            return self.rcpt_replies[address].pop(0)
        envelope.rcpt_tos.append(address)
        return "250 ok"

    async def handle_DATA(self, _server: Any, _session: Any, envelope: Any) -> str:
        if envelope.rcpt_tos == ["later@example.com"] and not self.refused:
            self.refused += 1
            return "451 later"
        self.mails.append(message_from_bytes(envelope.content, policy=default))
        return "250 taken"

    async def next(self, before: int = 0) -> Any:
        """Wait for the message that follows the first `before` messages."""
        with trio.fail_after(30):
            while len(self.mails) <= before:  # noqa: ASYNC110 (another thread takes them)
                await trio.sleep(0.01)
        return self.mails[before]


def _check(_server: Any, _session: Any, _envelope: Any, _mechanism: str, given: Any) -> AuthResult:
    right = isinstance(given, LoginPassword) and (given.login, given.password) == (b"exchange", PASSWORD.encode())
    return AuthResult(success=right)


@pytest.fixture
def mailbox() -> Iterator[tuple[Mailbox, int]]:
    box, (port,) = Mailbox(), free_ports(1)
    server = Controller(
        box, "127.0.0.1", port, authenticator=_check, auth_required=True, auth_require_tls=False, decode_data=False
    )
    server.start()
    yield box, port
    server.stop()


@pytest.fixture
async def post(
    mailbox: tuple[Mailbox, int], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> AsyncIterator[tuple[Node, Mailbox]]:
    box, port = mailbox
    monkeypatch.setattr("api.access.identity.mail.RETRY_DELAYS_S", (0.01,))
    settings = MailSettings(
        host="127.0.0.1", port=port, tls="none", user="exchange", sender="exchange@example.com", pages=PAGES
    )
    async with exchange(tmp_path, mail=settings) as cluster:
        node = await cluster.leader()
        await node.raise_rules()
        yield node, box


async def ask(node: Node, name: str, address: str = "127.0.0.1") -> Any:
    async with client(node, address=address) as http:
        return await http.post("/api/auth/forgot", json={"username": name})


async def choose(node: Node, code: str, password: str) -> Any:
    async with client(node) as http:
        return await http.post("/api/auth/reset", json={"code": code, "new_password": password})


def code_in(mail: Any) -> str:
    found = re.search(rf"{PAGES}/#/reset\?code=(\S+)", mail.get_content())
    assert found is not None, mail.get_content()
    return unquote(found[1])


@pytest.mark.parametrize("quit_reply", ["221 bye", "421 closing", "\0\0\0"])
async def test_chinese_mail_is_sent_in_7_bits_and_the_reply_to_quit_does_not_matter(mailbox, quit_reply):
    box, port = mailbox
    box.quit_reply = quit_reply
    settings = MailSettings(host="127.0.0.1", port=port, tls="none", user="exchange", sender="exchange@example.com")
    mailer = Mailer(settings, lambda: PASSWORD)
    failures = []
    async with trio.open_nursery() as nursery:
        nursery.start_soon(mailer.run, lambda: failures.append(1))
        mailer.send("alice@example.com", "密码", "重置密码")
        mailer.send("bob@example.com", "next", "This is sent once the first attempt has ended.")
        await box.next(before=1)
        nursery.cancel_scope.cancel()
    assert failures == []
    assert box.mails[0].get_content().strip() == "重置密码"
    assert box.mails[0].as_bytes().isascii()


async def test_a_reset_code_replaces_the_password_once(post: tuple[Node, Mailbox]) -> None:
    node, box = post
    alice = await register(node, email="alice@example.com")
    await register(node, "bob")  # without an address
    answers = [await ask(node, name) for name in ("alice", "bob", "nobody")]
    assert [answer.status_code for answer in answers] == [200] * 3
    # the responses do not reveal which users exist
    assert len({answer.json()["data"]["message"] for answer in answers}) == 1
    mail = await box.next()
    assert (mail["To"], mail["From"]) == ("alice@example.com", "exchange@example.com")
    code = code_in(mail)
    common = await choose(node, code, "password1")
    assert common.status_code == 400 and "common" in common.text
    assert (await choose(node, code[:-4] + "AAAA", "a new horse 7")).status_code == 400
    assert (await choose(node, code, "a new horse 7")).status_code == 200
    again = await choose(node, code, "another horse 7")
    assert again.status_code == 400 and "already used" in again.text
    assert (await log_in(node, "alice")).status_code == 401
    assert (await log_in(node, "alice", "a new horse 7")).status_code == 200
    assert len(box.mails) == 1 and not node.machine.users[alice].password_given


@pytest.mark.integration
async def test_reset_codes_expire_and_are_rate_limited(post: tuple[Node, Mailbox]) -> None:
    node, box = post
    await register(node, email="alice@example.com")
    assert (await ask(node, "alice")).status_code == 200
    code = code_in(await box.next())
    node.clock.offset_ns += password_reset.LIFE_NS + 10**9
    assert "older than 30 minutes" in (await choose(node, code, "a new horse 7")).text
    for name in ("Alice", "alice", "nobody", "nobody", "nobody"):
        assert (await ask(node, name)).status_code == 200
    for name in ("ALICE", "nobody"):  # the limit applies whether or not the user exists
        assert (await ask(node, name, ELSEWHERE)).status_code == 429


async def test_a_login_from_a_new_address_sends_an_email(post: tuple[Node, Mailbox]) -> None:
    node, box = post
    await register(node)
    alice = next(user.user_id for user in node.machine.users.values() if user.username == "alice")
    async with client(node, alice) as http:
        wrong = await http.put("/api/auth/email", json={"email": "a@example.com", "password": "wrong horse"})
        assert wrong.status_code == 401
        set_ = await http.put("/api/auth/email", json={"email": "Later@example.com", "password": PASSWORD})
        assert set_.status_code == 200, set_.text
    assert (await log_in(node, "alice")).status_code == 200
    assert (await log_in(node, "alice", address=ELSEWHERE)).status_code == 200
    mail = await box.next()
    assert mail["To"] == "later@example.com" and box.refused == 1  # the delivery was retried
    assert ELSEWHERE in mail.get_content() and f"{PAGES}/#/me" in mail.get_content()


async def test_without_a_mail_server_the_error_points_to_an_administrator(node: Node) -> None:
    answer = await ask(node, "alice")
    assert answer.status_code == 400 and "an administrator" in answer.text


async def test_an_ipv6_network_shares_one_email_limit(tmp_path: Path) -> None:
    settings = MailSettings(host="127.0.0.1", port=free_ports(1)[0], tls="none", sender="exchange@example.com")
    async with exchange(tmp_path, mail=settings, trusted_proxies=("127.0.0.1",)) as cluster:
        node = await cluster.leader()
        await node.raise_rules()
        async with client(node) as http:
            for number in range(attempt_limits.PER_ADDRESS + 1):
                behind = {"X-Forwarded-For": f"2001:db8::{number + 1}"}
                answer = await http.post("/api/auth/forgot", json={"username": f"nobody{number}"}, headers=behind)
                assert answer.status_code == (200 if number < attempt_limits.PER_ADDRESS else 429)


async def test_a_greylisted_recipient_is_retried_and_an_unknown_one_is_not(post: tuple[Node, Mailbox]) -> None:
    node, box = post
    box.rcpt_replies = {"unknown@example.com": ["550 no such user"], "grey@example.com": ["451 4.7.1 try later"]}
    for address in box.rcpt_replies:
        node.context.process.mailer.send(address, "subject", "text")
    assert (await box.next())["To"] == "grey@example.com"
    assert box.recipients == ["unknown@example.com", "grey@example.com", "grey@example.com"]
    assert node.context.process.supervisor.failures["mail"] == 0  # users must not be able to set off an alert


async def test_a_mail_that_waits_for_its_retry_does_not_delay_others(
    post: tuple[Node, Mailbox], monkeypatch: pytest.MonkeyPatch
) -> None:
    node, box = post
    monkeypatch.setattr("api.access.identity.mail.RETRY_DELAYS_S", (3_600,))
    for address in ("later@example.com", "ada@example.com"):
        node.context.process.mailer.send(address, "subject", "text")
    assert (await box.next())["To"] == "ada@example.com"
    assert node.context.process.supervisor.failures["mail"] == 1


INVALID = ("ada@example,com", "ada@[", "a,b@example.com", "ada@example..com", "<ada@example.com>")


async def test_an_invalid_address_is_rejected_by_every_route_that_stores_one(post: tuple[Node, Mailbox]) -> None:
    node, _ = post
    ada = await register(node, "ada", email="ada@corp.local")
    root, _ = await node.add_trader("root", role=Role.ADMIN, cash=0)
    async with client(node) as anybody, client(node, ada) as own, client(node, root) as admin:
        for address in INVALID:
            user = {"username": "bob", "password": PASSWORD, "email": address}
            for reply in (
                await anybody.post("/api/auth/register", json=user),
                await admin.post("/admin/users", json={**user, "roles": ["Trader"]}),
                await own.put("/api/auth/email", json={"password": PASSWORD, "email": address}),
            ):
                error = reply.json()["error"]
                assert error["code"] == rejects.BAD_USER_PARAMETERS.code, error
                assert f"email {address!a} must be local@domain" in error["message"]


async def test_an_invalid_address_from_an_earlier_release_gets_no_mail_and_breaks_nothing(
    post: tuple[Node, Mailbox],
) -> None:
    node, box = post
    for number, address in enumerate((*INVALID, "=?utf-8?q?eve?=@example.com", "ada@example.com")):
        await node.apply(RegisterUser(f"user{number}", "$2b$hash", email=address))
        assert (await ask(node, f"user{number}")).status_code == 200
    await box.next()
    assert box.recipients == ["ada@example.com"]
