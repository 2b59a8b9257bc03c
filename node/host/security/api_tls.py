"""Loading and validation of the API server's TLS certificate (`[tls] clients = "tls"`).

By default, the API server presents its node certificate and clients trust the cluster's `ca.pem`. If `certificate` and
`key` are set, it presents those, and clients trust `authority` or their system's CAs.

To check that clients will accept the certificate, the node performs an in-memory TLS handshake with itself, using its
advertised host name.
"""

from __future__ import annotations

import ssl
from dataclasses import dataclass
from datetime import datetime, timedelta
from pathlib import Path
from typing import Final

from cryptography import x509

from api.access.tls import server_context
from node.host.config.loader import CERTIFICATE_WARN_DAYS, ClusterConfig
from node.host.errors import SecretsError
from node.host.runtime.clock import Clock, SystemClock
from node.host.security import private_files
from node.host.security.certificates import how_to_renew
from node.host.security.client_tls import config_relative, trust

# X509_V_ERR_* codes, for which the ssl module has no constants
_NOT_YET_VALID, _EXPIRED = 9, 10
_MISNAMED: Final = (62, 64)
_FLIGHTS: Final = 4  # maximum number of round trips in a handshake


@dataclass(frozen=True, slots=True)
class ApiCertificate:
    """A validated API server certificate with its TLS context."""

    context: ssl.SSLContext
    path: Path
    files: tuple[bytes, bytes]  # contents of the certificate and key files
    expires: datetime  # of the certificate in the chain that ends first
    remedy: str  # instructions for renewal

    def warning(self, clock: Clock) -> str | None:
        """Return a warning if the certificate expires soon, or None."""
        days = self.days_left(clock)
        if days >= CERTIFICATE_WARN_DAYS:
            return None
        return f"{self.path}: expires in {days} days. {self.remedy}"

    def days_left(self, clock: Clock) -> int:
        """Return the number of whole days until expiry."""
        return int((self.expires.timestamp() - clock.wall_ns() / 1e9) // timedelta(days=1).total_seconds())


def load(config: ClusterConfig, name: str, known: ApiCertificate | None = None) -> ApiCertificate | None:
    """Load the API certificate of node `name`. Return `known` if the files are unchanged, or None for plain HTTP.

    Raises:
        SecretsError: the files are unusable, or clients would reject the certificate.
    """
    tls = config.tls
    if tls.clients == "plain":
        return None
    if tls.certificate:
        path, key_path = config_relative(config, tls.certificate), config_relative(config, tls.key)
        remedy = "[tls] certificate and key in cluster.toml must name the API server's PEM files"
    else:
        path, key_path = config.tls_dir / f"{name}.pem", config.tls_dir / f"{name}.key"
        remedy = how_to_renew(name)
    files = private_files.read(path, remedy, private=False), private_files.read(key_path, remedy)
    if known is not None and known.files == files:
        return known
    context = server_context()
    try:
        expires = x509.load_pem_x509_certificate(files[0]).not_valid_after_utc
        context.load_cert_chain(path, key_path, password="")  # never prompt for a password
    except (OSError, ValueError) as error:
        mismatch = isinstance(error, ssl.SSLError) and error.reason == "KEY_VALUES_MISMATCH"
        problem = f"does not belong to {path}" if mismatch else f"cannot be used with {path} ({error})"
        raise SecretsError(f"{key_path}: {problem}. {remedy}") from None
    _test_handshake(config, name, path, context)
    renewal = _remedy(config, name, "", _EXPIRED)
    chain_expires = min([expires, *_issuer_expiries(files[0])])
    if chain_expires < expires:
        renewal = f"An intermediate certificate in this file ends first. {renewal}"
    return ApiCertificate(context, path, files, chain_expires, renewal)


def _issuer_expiries(chain: bytes) -> list[datetime]:
    """Return when the certificates after the first expire. Skip expired ones, since the handshake did not need them."""
    try:
        issuers = x509.load_pem_x509_certificates(chain)[1:]
    except ValueError:  # OpenSSL accepts encodings that this parser rejects
        return []
    now_s = SystemClock().wall_ns() / 1e9
    return [issuer.not_valid_after_utc for issuer in issuers if issuer.not_valid_after_utc.timestamp() > now_s]


def _test_handshake(config: ClusterConfig, name: str, path: Path, server: ssl.SSLContext) -> None:
    """Perform an in-memory handshake. Raise SecretsError if a client would reject the certificate for this host."""
    host = config.node(name).api.host
    there, back = ssl.MemoryBIO(), ssl.MemoryBIO()
    client = trust(config).wrap_bio(back, there, server_hostname=host)
    ends = (client, server.wrap_bio(there, back, server_side=True))
    try:
        for _ in range(_FLIGHTS):
            for end in ends:
                try:
                    end.do_handshake()
                except ssl.SSLWantReadError:
                    pass
    except ssl.SSLCertVerificationError as error:
        reason = error.verify_message.rstrip(".")
        remedy = _remedy(config, name, host, error.verify_code)
        raise SecretsError(f"{path}: clients of {host} would reject it: {reason}. {remedy}") from None
    except ssl.SSLError as error:
        raise SecretsError(f"{path}: clients could not use it: {error}") from None


def _remedy(config: ClusterConfig, name: str, host: str, code: int) -> str:
    if not config.tls.certificate:
        return how_to_renew(name)
    if code in (_NOT_YET_VALID, _EXPIRED):
        return "Check this machine's clock, or replace the certificate; running nodes reload it automatically"
    if code in _MISNAMED:
        return f"Get a certificate for {host}, or set the api address of {name} to a name in this certificate"
    return (
        "Add the intermediate certificates to the file. If the system does not trust the CA, set [tls] authority to "
        "its certificate"
    )
