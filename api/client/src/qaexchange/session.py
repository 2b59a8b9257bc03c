"""The client's login state and REST retry loop.

Each client owns one `Session` and executes its flows. The session does no I/O, and takes its deadlines from the clock
that it is given.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final, TypeVar

from msgspec.structs import replace

from qaexchange import errors
from qaexchange.access_token import AccessToken
from qaexchange.bodies.credentials import KEY_FORM, normalize_code, trim, trim_if_key
from qaexchange.bodies.logins import OwnFactorEnded, RecoveryCodes
from qaexchange.bodies.outcomes import NewPassword
from qaexchange.codec import decode, encode
from qaexchange.models import Login
from qaexchange.retry import (
    PASSWORD,
    Again,
    Done,
    Flow,
    Lost,
    Pause,
    Reply,
    Request,
    Send,
    Target,
    classify_reply,
    rejects_request_id,
)
from qaexchange.route import LAST_CHANCE_S, Route
from qaexchange.unanswered_keys import UnansweredKeys

Renewed = TypeVar("Renewed", RecoveryCodes, OwnFactorEnded)

BALANCED_RETRIES: Final = 2  # few, because the silence may also be that of a busy new leader
RENEWAL_SHARE: Final = 0.25  # of a call's remaining time, for renewing the token first
RENEWAL_MAX_S: Final = 2.0
_REFRESH: Final = Request("POST", "/api/auth/refresh", "renew the token", b"{}")


class Session:
    """One client's login state: its credentials, its access token and the node that it currently talks to.

    `clock` returns seconds, and `new_id` generates idempotency keys. `timeout_s` limits a call including retries.
    `attempt_timeout_s` limits one attempt, so that a stalled node cannot use up the whole call.
    """

    def __init__(
        self,
        route: Route,
        *,
        clock: Callable[[], float],
        new_id: Callable[[], str],
        timeout_s: float,
        attempt_timeout_s: float,
    ) -> None:
        if timeout_s <= 0 or attempt_timeout_s <= 0:
            raise ValueError(
                f"timeout_s and attempt_timeout_s must be positive, not {timeout_s} and {attempt_timeout_s}"
            )
        self.route = route
        self.new_id = new_id
        self.timeout_s = timeout_s
        self.access = AccessToken()
        self.user_id: str | None = None
        self.clock = clock
        self.unanswered = UnansweredKeys()
        self._attempt_timeout_s = attempt_timeout_s
        self._credentials: tuple[str, str] | None = None

    @property
    def token(self) -> str | None:
        return self.access.text

    @token.setter
    def token(self, text: str | None) -> None:
        self.access.set(text)

    @property
    def can_log_in(self) -> bool:
        return self._credentials is not None

    def log_in(self, credentials: tuple[str, str] | None, deadline: float, code: str = "") -> Flow[Login]:
        """Log in and store the token. If `credentials` is None, use the username and password of the last login."""
        if credentials is None:
            credentials = self._credentials
        if credentials is None:
            raise errors.Unauthenticated(
                "cannot log in again automatically, because this client has no stored password", asked="log in again"
            )
        username, password, code = credentials[0], trim_if_key(credentials[1]), normalize_code(code)
        body = encode({"username": username, "password": password, **({"code": code} if code else {})})
        asked = f"login {username}"
        # An old token marks this as a known client, so other clients' failed logins do not delay it.
        request = Request("POST", "/api/auth/login", asked, body, authenticated=False, reminds=True, share=PASSWORD)
        try:
            done = yield from self.call(request, deadline)
        except errors.Unauthenticated as error:
            # Each repeat would delay the right password. A key delays nobody, and works again after a freeze.
            if error.name == "LOGIN_FAILED" and credentials == self._credentials and not KEY_FORM.fullmatch(password):
                self._credentials = None
            raise
        login = decode(done.data, Login, asked)
        self.access.set(login.token, is_new=True)
        self.user_id = login.user_id
        self._credentials = credentials if not code else None  # a two-factor code cannot be reused
        return login

    def renewed(self, what: str, body: dict[str, str], kind: type[Renewed], deadline: float) -> Flow[Renewed]:
        """Send a request that turns two-factor authentication on or off, and store the new token from its response.

        The change revokes all of the user's earlier tokens.
        """
        path = f"/api/auth/second-factor{what}"
        request = Request("POST", path, "change two-factor authentication", encode(body), mutating=True, share=PASSWORD)
        done = yield from self.call(request, deadline)
        answer = decode(done.data, kind, request.asked)
        self.token, self._credentials = answer.token, None
        return answer

    def use_token(self, token: str) -> None:
        """Use a token and forget any password. Raises Unauthenticated if the token is not a valid header value."""
        token = trim(token)
        if not (token.isascii() and token.isprintable()):  # the HTTP library would leak the token in its error message
            raise errors.Unauthenticated("the token or API key contains a line break or a character that is not ASCII")
        self.token, self.user_id, self._credentials = token, None, None

    def change_password(
        self, old_password: str, new_password: str, end_keys: bool, deadline: float
    ) -> Flow[list[str] | None]:
        """Change the password and store the new token. Return the names of the API keys still valid, if known."""
        body = encode({"old_password": old_password, "new_password": new_password, "end_keys": end_keys})
        credentials = self._credentials and (self._credentials[0], new_password)
        request = Request("POST", "/api/auth/password", "change password", body, mutating=True, share=PASSWORD)
        try:
            done = yield from self.call(request, deadline)
        except errors.Unauthenticated as error:
            if not error.after_unknown or credentials is None:
                raise
            # The lost attempt may have changed the password. It did if the new password works.
            try:
                yield from self.log_in(credentials, deadline)
            except errors.Unauthenticated:
                raise error from None
            return None
        changed = decode(done.data, NewPassword, request.asked)
        self.token, self._credentials = changed.token, credentials
        return changed.keys

    def log_out(self, deadline: float) -> Flow[None]:
        """Revoke all of the user's tokens, on all nodes."""
        self._credentials, credentials = None, self._credentials  # a 401 must not trigger a new login
        try:
            yield from self.call(Request("POST", "/api/auth/logout", "logout", b"{}", mutating=True), deadline)
        except errors.Unauthenticated as error:
            if not error.after_unknown:
                raise
        except errors.ClientError:
            self._credentials = credentials
            raise
        self.token = self.user_id = None

    def probe(self, url: str, path: str) -> Flow[tuple[bool, dict[str, Any]]]:
        """Request a health endpoint of one node, without retries. Return whether the status is 200, and the body."""
        outcome = yield Send("GET", url + path, {}, None, self._attempt_timeout_s)
        if isinstance(outcome, Lost) or outcome is None:
            reason = outcome.reason if outcome is not None else "no answer"
            raise errors.Unavailable(reason, asked=f"GET {url}{path}")
        return outcome.status == 200, decode(outcome.body, dict[str, Any], f"GET {url}{path}")

    def renew_token(self, timeout_s: float) -> Flow[None]:
        """Replace the token with one that lasts longer. After a failure, the old one stays in use."""
        old = self.token
        # The renewal has its own route, because the next call may be meant for a follower.
        other = Session(
            self.route.copy(),
            clock=self.clock,
            new_id=self.new_id,
            timeout_s=self.timeout_s,
            attempt_timeout_s=self._attempt_timeout_s,
        )
        other.access.text = old  # without its times, so that this call renews nothing itself
        try:
            done = yield from other.call(_REFRESH, self.clock() + timeout_s)
            self.access.end_renewal(old, decode(done.data, Login, _REFRESH.asked).token)
        except errors.Unauthenticated:
            self.access.end_renewal(old, None)
        except errors.ClientError:
            pass  # a later call tries again

    def call(self, request: Request, deadline: float) -> Flow[Done]:
        """Send a request, retrying it until there is a final response or the deadline passes."""
        key = request.sent_id if request.mutating else ""
        if not key:
            return (yield from self._call(request, deadline))
        self.unanswered.add(key)
        try:
            response = yield from self._call(request, deadline)
        except errors.ClientError as error:
            self.unanswered.remove(key)
            self.unanswered.note(error, key)
            raise
        self.unanswered.remove(key)
        return response

    def _call(self, request: Request, deadline: float) -> Flow[Done]:
        if request.authenticated and self.access.begin_renewal():
            yield from self.renew_token(min(RENEWAL_MAX_S, RENEWAL_SHARE * (deadline - self.clock())))
        unknown = False  # True if an attempt may have been executed
        logged_in = False
        target: Target | None = None
        lost = 0  # attempts in a row without a response
        reasons: dict[str, str] = {}  # last failure per node
        refusal = errors.ErrorBody(0)
        while (left := deadline - self.clock()) > (
            LAST_CHANCE_S if request.mutating and reasons and not unknown else 0
        ):
            url = self.route.current
            headers = {"accept": "application/json"}
            if request.body is not None:
                headers["content-type"] = "application/json"
            if (request.authenticated or request.reminds) and self.token is not None:
                headers["authorization"] = f"Bearer {self.token}"
            # A load balancer may pick the silent node again. With the old term, such a retry is given up as quickly.
            if not (target and target.url == url and self.route.forwards and 0 < lost <= BALANCED_RETRIES):
                target = self._target(url, request)
            timeout_s = min(left, max(self._attempt_timeout_s, request.share * left))
            if target and request.share and request.method == "GET":
                timeout_s = left  # a retry would wait behind this query; a replaced leader ends the attempt anyway
            sent_at = self.clock()
            outcome = yield Send(request.method, url + request.path, headers, request.body, timeout_s, target, deadline)
            assert outcome is not None
            if isinstance(outcome, Lost) and outcome.queued:
                reasons.setdefault(url, outcome.reason)
                continue
            lost = lost + 1 if isinstance(outcome, Lost) else 0
            if isinstance(outcome, Lost):
                unknown |= outcome.sent and request.mutating
                reasons[url] = outcome.reason
                self.route.next(url)
                yield Pause(min(self.route.pause_s(), left))
                continue
            self._learn_from(url, outcome, self.clock() - sent_at)
            verdict = classify_reply(outcome, request)
            if isinstance(verdict, Done):
                self.route.good()
                return replace(verdict, after_unknown=unknown)
            if isinstance(verdict, Again):
                unknown |= verdict.unsure and request.mutating
                reasons[url] = verdict.reason
                refusal = verdict.refusal or refusal
                if verdict.limited is not None:
                    verdict.limited.after_unknown = unknown
                yield from self._before_next(url, verdict, deadline)
                continue
            error = verdict.error
            if request.without_id is not None and rejects_request_id(error):
                request = request.without_id
                if error.code == errors.REQUEST_MEMORY_FULL:
                    unknown = False  # the id is not stored, so no earlier attempt was executed
                continue
            needs_login = isinstance(error, errors.Unauthenticated) or error.details.get("needs") == "password"
            if needs_login and request.authenticated and not logged_in and self._credentials is not None:
                logged_in = True
                try:
                    yield from self.log_in(None, deadline)
                except errors.ClientError as failure:
                    if unknown and isinstance(failure, errors.Unavailable):
                        break
                    failure.after_unknown = unknown
                    raise
                continue
            error.after_unknown = unknown
            raise error
        kind = errors.OutcomeUnknown if unknown else errors.Unavailable
        raise kind(
            "no answer before the deadline" + "".join(f"; {url}: {reason}" for url, reason in reasons.items()),
            asked=request.asked,
            sent_id=request.sent_id,
            code=refusal.code,
            name=refusal.name,
            message_zh=refusal.message_zh,
            details=refusal.details,
        )

    def _target(self, url: str, request: Request) -> Target | None:
        """Return the node to ask about if this attempt meets silence, or None if only its timeout applies."""
        if not self.route.has_witness():
            return None
        if "level=stale" in request.path:  # a follower may answer it
            return None
        if request.path.startswith("/admin/cluster/"):  # it may itself replace the leader
            return None
        # Behind a proxy, an election since the last call would look like a failover, and cause a needless retry.
        is_repeatable = not request.mutating or bool(request.sent_id)
        is_term_current = is_repeatable and self.route.term > 0
        return Target(url, self.route.term, is_term_current, self.route.exchange_identity)

    def _learn_from(self, url: str, reply: Reply, after_s: float) -> None:
        self.route.responded(after_s)
        self.access.note_date(reply.headers.get("date", ""))
        if "x-leader" in reply.headers:
            term = reply.headers.get("x-term", "")
            self.route.term = int(term) if term.isdecimal() else 0
            self.route.forwards = "x-forwards" in reply.headers
            self.route.note_identity(url, reply.headers.get("x-exchange-identity", ""))

    def _before_next(self, url: str, verdict: Again, deadline: float) -> Flow[None]:
        """Choose the node for the next attempt and wait for the backoff."""
        left = deadline - self.clock()
        if verdict.limited is not None:
            wait_s = 1.0 if verdict.after_ms is None else verdict.after_ms / 1000
            if wait_s >= left:
                raise verdict.limited
            yield Pause(wait_s)
            return
        followed = self.route.follow(verdict.leader)
        if verdict.move_on and not followed:
            self.route.next(url)
        if verdict.refusal is not None and verdict.refusal.code == errors.OVERLOADED:
            yield Pause(self.route.heed_s(verdict.after_ms, left))
            return
        # During an election two nodes may redirect to each other, so only the first few redirects are immediate.
        yield Pause(min(self.route.pause_s(None if followed else verdict.after_ms), max(left, 0.0)))
