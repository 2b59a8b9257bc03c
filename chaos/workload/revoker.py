"""A test client that revokes its API keys and ends its logins, and then goes on writing with them.

Each write is a `cancel-all` on an empty account. It needs the right to trade and reaches the log, but changes no
balance and no book. `chaos.checkers.revocations` checks that none is executed.
"""

import ssl
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from itertools import count
from typing import Final

import httpx
import trio

from chaos.records.history import History, LateWrite, LateWriteAccepted, Revoked
from qaexchange import ClientError, TrioClient
from qaexchange.bodies.receipts import Receipt

LIFETIME_S: Final = 3.0  # of a credential; logins have a rate limit
WRITE_INTERVAL_S: Final = 0.5  # for each node
WRITE_TIMEOUT_S: Final = 5.0
CLUSTER_CODES: Final = 5_000  # error codes from here up say nothing about the credential
REVOKED_KEPT: Final = 2  # the newest key and the newest login


@dataclass(frozen=True, slots=True)
class _Credential:
    name: str  # in the history
    secret: str = field(repr=False)
    revoke: Callable[[], Awaitable[Receipt | None]]


class Revoker:
    """Call `prepare` once, and keep `run` running. Hold `lock` to call `issue` and `revoke` from another task."""

    def __init__(
        self, user: TrioClient, password: str, urls: Sequence[str], history: History, trust: ssl.SSLContext | None
    ) -> None:
        self.lock = trio.Lock()
        self.issued_index = 0  # the valid credentials exist from this log entry on; 0 if that is not known
        self._user = user
        self._password = password
        self._urls = urls
        self._history = history
        self._trust = trust
        self._numbers = count(1)
        self._username = ""
        self._account_id = ""
        self._login_key = ""  # stands in for the password, whose hash costs a node much CPU time
        self._valid: list[_Credential] = []
        self._revoked: list[_Credential] = []

    async def prepare(self) -> None:
        """Open the account. Raises ClientError."""
        self._username = (await self._user.me()).username
        self._account_id = (await self._user.open_account("revoker")).account_id
        self._login_key = (await self._user.create_key("logins", password=self._password)).key

    async def run(self) -> None:
        async with trio.open_nursery() as nursery:
            for url in self._urls:
                nursery.start_soon(self._keep_writing, url)
            while True:
                async with self.lock:
                    await self.revoke()
                    await self.issue()
                await trio.sleep(LIFETIME_S)

    async def issue(self) -> None:
        """Log in and create a key, unless some credentials are still valid. A fault may prevent that."""
        if self._valid:
            return
        number = next(self._numbers)
        self.issued_index = 0
        with suppress(ClientError):
            await self._log_in(f"login {number}")
        with suppress(ClientError):
            await self._create_key(f"key {number}")

    async def revoke(self) -> None:
        """Revoke the valid credentials. One whose revocation is not acknowledged is left for the next call."""
        for credential in tuple(self._valid):
            try:
                receipt = await credential.revoke()
            except ClientError as error:
                if 0 < error.code < CLUSTER_CODES:  # the exchange's final word, for example on an earlier attempt
                    self._valid.remove(credential)
                continue
            log_index = 0 if receipt is None else receipt.log_index
            self._history.write(Revoked(self._history.now(), credential.name, self.issued_index, log_index))
            self._valid.remove(credential)
            self._revoked = [*self._revoked, credential][-REVOKED_KEPT:]

    async def write_once(self, url: str) -> None:
        """Send one node a write with each revoked credential."""
        async with self._http() as http, trio.open_nursery() as nursery:
            for credential in self._revoked:
                nursery.start_soon(self._write, http, url, credential)

    async def _log_in(self, name: str) -> None:
        async with TrioClient(self._urls, ssl_context=self._trust) as client:
            login = await client.login(self._username, self._login_key)
            sessions = await client.sessions()
        for session in sessions:
            if session.current:  # none is, if the cluster has not recorded the login or has lost it
                revoke = partial(self._user.revoke_session, session.session_id)
                self._valid.append(_Credential(name, login.token, revoke))

    async def _create_key(self, name: str) -> None:
        try:
            made = await self._user.create_key(name)
        except ClientError as error:
            if error.details.get("needs") != "password":
                raise
            made = await self._user.create_key(name, password=self._password)
        self._valid.append(_Credential(name, made.key, partial(self._user.revoke_key, made.key_id)))
        self.issued_index = 0 if made.receipt is None else made.receipt.log_index

    def _http(self) -> httpx.AsyncClient:
        return httpx.AsyncClient(trust_env=False, timeout=WRITE_TIMEOUT_S, verify=self._trust or True)

    async def _keep_writing(self, url: str) -> None:
        async with self._http() as http:
            while True:
                for credential in self._revoked:
                    await self._write(http, url, credential)
                await trio.sleep(WRITE_INTERVAL_S)

    async def _write(self, http: httpx.AsyncClient, url: str, credential: _Credential) -> None:
        request_id = f"late-{next(self._numbers)}"
        body = {"account_id": self._account_id, "request_id": request_id}
        headers = {"Authorization": f"Bearer {credential.secret}"}
        self._history.write(LateWrite(self._history.now(), credential.name, url, self._account_id, request_id))
        with suppress(httpx.TransportError):  # the log shows whether it was executed
            response = await http.post(f"{url}/api/order/cancel-all", json=body, headers=headers)
            if response.is_success:
                self._history.write(LateWriteAccepted(self._history.now(), request_id))
