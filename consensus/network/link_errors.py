"""Explains, counts and logs rejected peer connections.

Anyone who can reach the port can be rejected any number of times, so a rejection must cost neither a log line nor
memory. Each of the few kinds has a counter, and is logged with its remedy at most once per `INTERVAL_S`, together with
the number of suppressed repeats.
"""

from __future__ import annotations

import logging
import ssl
from collections import Counter
from collections.abc import Callable

import trio

from consensus.network.handshake import Evicted
from consensus.network.wire import MalformedFrame, OtherRelease

log = logging.getLogger(__name__)

INTERVAL_S = 10.0

_BLOCK_IT = "if it is not a member, block it from this port"
_RENEW = "renew it with `qaexchange init --node NAME` where ca.key is, and restart that node"
_ONE_CA = "give all nodes certificates from the same `qaexchange init`, and the same ca.pem"
_X509_NOT_YET_VALID, _X509_EXPIRED = 9, 10  # X509_V_ERR_*, which the ssl module does not name
_NOT_TLS = {"WRONG_VERSION_NUMBER", "HTTP_REQUEST", "HTTPS_PROXY_REQUEST", "PACKET_LENGTH_TOO_LONG", "BAD_RECORD_TYPE"}
_OTHER_TLS = {"UNSUPPORTED_PROTOCOL", "VERSION_TOO_LOW", "NO_SHARED_CIPHER", "TLSV1_ALERT_PROTOCOL_VERSION"}


class LinkRejected(Exception):
    """A connection between two nodes was rejected. `kind` is a short reason code, and `remedy` tells the operator what
    to do.
    """

    def __init__(self, kind: str, what: str, remedy: str) -> None:
        super().__init__(f"{what}; {remedy}")
        self.kind = kind


class RejectionLog:
    """Counts rejected peer connections, and logs them at a limited rate. `now` is a monotonic clock in seconds."""

    def __init__(self, now: Callable[[], float]) -> None:
        self.counts: Counter[str] = Counter()
        self._now = now
        # (kind, member) -> time and count at the last log line
        self._last_logged: dict[tuple[str, str], tuple[float, int]] = {}

    def note(self, refused: LinkRejected, doing: str, who: str, member: str = "") -> None:
        """Count a rejected connection, and log it unless the rate limit applies. Each known `member` has its own rate
        limit.
        """
        self.counts[refused.kind] += 1
        key = (refused.kind, member)
        count = self.counts[refused.kind]
        logged_at, logged_count = self._last_logged.get(key, (-INTERVAL_S, 0))
        if self._now() - logged_at >= INTERVAL_S:
            self._last_logged[key] = (self._now(), count)
            more = count - logged_count - 1
            silent = f" ({more} more like it since the last such line)" if more and logged_count else ""
            log.warning("%s %s: %s%s", doing, who, refused, silent)


def explain_member(error: BaseException, patience_s: float) -> LinkRejected:
    """Like `explain`, for a link with a known member, which the operator must not be told to block."""
    found = explain(error, patience_s)
    if not str(found).endswith(_BLOCK_IT):
        return found
    what = str(found).removesuffix(f"; {_BLOCK_IT}").removesuffix("; see its log")
    return LinkRejected(found.kind, what, "see its log")


def explain(error: BaseException, patience_s: float) -> LinkRejected:
    """Translate the exception that ended a handshake into a reason and a remedy."""
    if isinstance(error, LinkRejected):
        return error
    if isinstance(error, OtherRelease):
        return LinkRejected("malformed", str(error), f"{error.remedy}; {_BLOCK_IT}")
    if isinstance(error, MalformedFrame):
        return LinkRejected("malformed", str(error), "run the same release of this program on all nodes; " + _BLOCK_IT)
    if isinstance(error, Evicted):
        return LinkRejected(
            "silent", "it was evicted by newer connections before it identified itself", "see its log; " + _BLOCK_IT
        )
    if isinstance(error, trio.TooSlowError):
        return LinkRejected("silent", f"no handshake within {patience_s:g} s", "see its log; " + _BLOCK_IT)
    if isinstance(error, ssl.SSLCertVerificationError):
        return _of_certificate(error)
    if isinstance(error, ssl.SSLError) and not isinstance(error, ssl.SSLEOFError | ssl.SSLZeroReturnError):
        return _of_tls(error.reason or str(error))
    return LinkRejected("left", f"it disconnected during the handshake ({error})", "see its log; " + _BLOCK_IT)


def _of_certificate(error: ssl.SSLCertVerificationError) -> LinkRejected:
    if error.verify_code == _X509_EXPIRED:
        return LinkRejected("expired", "its certificate has expired", _RENEW)
    if error.verify_code == _X509_NOT_YET_VALID:
        return LinkRejected("not_yet_valid", "its certificate is not valid yet", "set the clocks of both machines")
    what = f"its certificate was not issued by this cluster's CA ({error.verify_message})"
    return LinkRejected("foreign_authority", what, _ONE_CA)


def _of_tls(reason: str) -> LinkRejected:
    if reason == "PEER_DID_NOT_RETURN_A_CERTIFICATE":
        return LinkRejected("no_certificate", "it presented no certificate", _BLOCK_IT)
    if reason in _NOT_TLS:
        return LinkRejected("not_tls", "it does not speak TLS", f'set [tls] links = "mutual" on all nodes; {_BLOCK_IT}')
    if reason in _OTHER_TLS:
        return LinkRejected("not_tls", f"it does not speak TLS 1.3 ({reason})", _BLOCK_IT)
    if "ALERT" in reason:
        what = f"it rejected this node's certificate, or received none ({reason})"
        return LinkRejected("refused_us", what, f"see its log for the reason; {_ONE_CA}")
    return LinkRejected("damaged", f"it sent invalid TLS data ({reason})", _BLOCK_IT)
