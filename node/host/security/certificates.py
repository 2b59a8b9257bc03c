"""The cluster's certificate authority (CA) and node certificates.

A node uses its certificate for mutual TLS with its peers, and for its API server unless that has its own
(`node.host.security.api_tls`). The files are in `<data_dir>/secrets/tls`, mode 0600:

    ca.pem             trusted CAs: one, or two during a rotation
    ca.key             signs certificates. Only `qaexchange init` needs it: keep it off the nodes
    NAME.pem NAME.key  certificate and key of node NAME, which also needs ca.pem

A certificate contains a URI with the cluster and node name (`consensus.network.tls.identity_uri`), which peers verify,
and the API host name, which clients verify. It is not tied to a Raft address or data directory. Peer connections use a
renewed certificate after the node restarts.
"""

from __future__ import annotations

import ipaddress
import re
from contextlib import suppress
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Final

from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from consensus.network.addresses import is_address
from consensus.network.tls import TlsFiles, identity_uri
from node.host.config.loader import AUTHORITY, CERTIFICATE_WARN_DAYS, NODE_NAME, ClusterConfig
from node.host.errors import SecretsError
from node.host.runtime.clock import Clock, SystemClock
from node.host.security import private_files

AUTHORITY_LIFE: Final = timedelta(days=3_652)
NODE_LIFE: Final = timedelta(days=730)
# certificates are backdated, so they are valid even where a clock is hours behind
BACKDATING: Final = timedelta(days=1)
_MAKE_ALL: Final = "run `qaexchange init`, or copy secrets/tls from where it ran (without ca.key)"


@dataclass(frozen=True, slots=True)
class Credentials:
    """A node's validated TLS files for peer connections, and their expiry time."""

    files: TlsFiles
    expires: datetime

    def days_left(self, clock: Clock) -> int:
        return (self.expires - _now(clock)) // timedelta(days=1)

    def warning(self, clock: Clock) -> str | None:
        """Return a warning if the certificate expires soon, or None."""
        if self.days_left(clock) >= CERTIFICATE_WARN_DAYS:
            return None
        name = self.files.certificate.stem
        return (
            f"{self.files.certificate}: expires on {_day(self.expires)}, in {self.days_left(clock)} days; after "
            f"that, the other nodes will reject this one. {how_to_renew(name)}"
        )


def needed(config: ClusterConfig) -> bool:
    """Return True if the configuration needs certificates from the cluster's own CA."""
    return config.tls.links == "mutual" or (config.tls.clients == "tls" and not config.tls.certificate)


def initialised(config: ClusterConfig) -> bool:
    """Return True if the cluster has a CA. Raises SecretsError if this user lacks permission to check."""
    try:
        return config.tls_dir.exists()
    except PermissionError as error:
        raise SecretsError(f"{config.tls_dir}: {error.strerror}; run this as the owner of the secrets") from None


def initialise(config: ClusterConfig, clock: Clock | None = None) -> None:
    """Create the CA and a certificate for every configured node. Other secrets are left unchanged.

    Raises:
        SecretsError: certificates already exist, or cannot be written.
    """
    if initialised(config):
        raise SecretsError(f"{config.tls_dir}: exists already; nothing was changed. {how_to_renew('NAME')}")
    now = _now(clock or SystemClock())
    key = ec.generate_private_key(ec.SECP256R1())
    authority = _make_authority(config.id, key, now)
    _create(config, authority, key, now)


def inherit(config: ClusterConfig, old: Path) -> None:
    """Like `initialise`, but keep the CA in the directory `old`, which clients already trust. Raises SecretsError."""
    now = _now(SystemClock())
    _create(config, *_load_authority(old, now), now)


def _create(config: ClusterConfig, authority: x509.Certificate, key: ec.EllipticCurvePrivateKey, now: datetime) -> None:
    files = {f"{AUTHORITY}.pem": _pem(authority), f"{AUTHORITY}.key": _pem_of_key(key)}
    for node in config.nodes:
        files |= _issue(config, node.name, authority, key, now)
    try:
        private_files.make_directory(config.tls_dir, files)
    except OSError as error:
        raise SecretsError(f"{config.tls_dir}: cannot be created: {error.strerror or error}") from error


def issue(config: ClusterConfig, name: str, clock: Clock | None = None) -> datetime:
    """Issue or renew the certificate of node `name` and return its expiry time.

    The node does not have to be in the configuration yet.

    Raises:
        SecretsError: `name` is not a valid node name, or the CA key is not available here.
    """
    if not re.fullmatch(NODE_NAME, name) or name.lower() == AUTHORITY:
        raise SecretsError(f"--node {name!r}: invalid node name; use the name from its [[nodes]] table")
    now = _now(clock or SystemClock())
    authority, key = _load_authority(config.tls_dir, now)
    files = _issue(config, name, authority, key, now)
    try:
        private_files.replace(config.tls_dir, files)
    except OSError as error:
        raise SecretsError(f"{config.tls_dir}: cannot be written: {error.strerror or error}") from error
    return x509.load_pem_x509_certificate(files[f"{name}.pem"]).not_valid_after_utc


def renew_old(config: ClusterConfig, clock: Clock | None = None) -> list[str]:
    """Renew the node certificates that are past half of their life, if the key that signed them is here.

    Return the names of their nodes. Raises SecretsError.
    """
    if not needed(config) or not authority_key_is_here(config):
        return []
    now = _now(clock or SystemClock())
    try:
        authority, _ = _load_authority(config.tls_dir, now)
    except SecretsError:
        return []  # `load` reports an expired CA, and nodes can run with an unusable ca.key
    renew_before = min(now + NODE_LIFE / 2, authority.not_valid_after_utc)  # no certificate outlives its CA
    renewed = []
    for node in config.nodes:
        if _is_signed(config, node.name, authority):
            (certificate, *_) = _certificates(config.tls_dir / f"{node.name}.pem", how_to_renew(node.name))
            is_early = now < certificate.not_valid_before_utc  # renewed while the clock was ahead
            if is_early or certificate.not_valid_after_utc < renew_before:
                with suppress(SecretsError):  # in a read-only folder, the old one serves until it expires
                    issue(config, node.name, clock)
                    renewed.append(node.name)
    return renewed


def rotate(config: ClusterConfig, clock: Clock | None = None) -> str:
    """Perform the next step of rotating the CA and all certificates. Return instructions for the operator.

    Every node trusts both CAs before any node presents a new certificate, and the old CA is removed last. No peer
    connection fails during the rotation.

    Raises:
        SecretsError: there is no CA yet, or its files are invalid or cannot be written.
    """
    now = _now(clock or SystemClock())
    path = config.tls_dir / f"{AUTHORITY}.pem"
    known = _authorities(path)
    restart = "restart the nodes one at a time"
    if len(known) == 1:
        key = ec.generate_private_key(ec.SECP256R1())
        files = {
            path.name: _pem(known[0]) + _pem(_make_authority(config.id, key, now)),
            f"{AUTHORITY}.key": _pem_of_key(key),
        }
        text = (
            f"{path} now has a second CA, which has signed nothing yet, and ca.key is its key. Copy ca.pem to every "
            f"node{_and_clients(config)}, {restart}, and run this again"
        )
    elif lacking := [node.name for node in config.nodes if not _is_signed(config, node.name, known[-1])]:
        authority, key = _load_authority(config.tls_dir, now)
        files = {}
        for name in lacking:
            files |= _issue(config, name, authority, key, now)
        text = (
            f"{', '.join(lacking)}: the new CA has signed a certificate for each; give every member its NAME.pem and "
            f"NAME.key, {restart}, and run this again"
        )
    else:
        files = {path.name: _pem(known[-1])}
        text = (
            f"removed the old CA. Copy {path} to every node{_and_clients(config)}, and {restart}: until then, "
            "certificates from the old CA are still accepted"
        )
    try:
        private_files.replace(config.tls_dir, files)
    except OSError as error:
        raise SecretsError(f"{config.tls_dir}: cannot be written: {error.strerror or error}") from error
    return text


def _is_signed(config: ClusterConfig, name: str, authority: x509.Certificate) -> bool:
    path = config.tls_dir / f"{name}.pem"
    return path.exists() and _issued(_certificates(path, how_to_renew(name))[0], authority)


def _and_clients(config: ClusterConfig) -> str:
    """Return " and client" if API clients also need a copy of the CA certificate, and otherwise "". The words are
    inserted into the CA rotation instructions.
    """
    return " and client" if config.tls.clients == "tls" and not config.tls.certificate else ""


def load(config: ClusterConfig, name: str, clock: Clock | None = None) -> Credentials | None:
    """Load the credentials of node `name` and validate them as its peers will. Return None without peer TLS.

    Raises:
        SecretsError: names the file, the fault and the command that fixes it.
    """
    if config.tls.links == "plain":
        return None
    now = _now(clock or SystemClock())
    directory = config.tls_dir
    files = TlsFiles(directory / f"{AUTHORITY}.pem", directory / f"{name}.pem", directory / f"{name}.key")
    authorities = _authorities(files.authorities)
    (certificate, *_) = _certificates(files.certificate, how_to_renew(name))
    key = _key(files.key, how_to_renew(name))
    if key.public_key() != certificate.public_key():
        raise SecretsError(f"{files.key}: does not belong to {files.certificate}. {how_to_renew(name)}")
    _check_identity(files.certificate, certificate, config.id, name)
    issuer = next((one for one in authorities if _issued(certificate, one)), None)
    if issuer is None:
        raise SecretsError(
            f"{files.certificate}: was not issued by a CA in {files.authorities}; use the ca.pem that it came with, "
            f"or: {how_to_renew(name)}"
        )
    _check_dates(files.authorities, issuer, now, "move secrets/tls away and run `qaexchange init` for all nodes")
    _check_dates(files.certificate, certificate, now, how_to_renew(name))
    expires = min(certificate.not_valid_after_utc, issuer.not_valid_after_utc)
    return Credentials(files, expires)


def authority_key_is_here(config: ClusterConfig) -> bool:
    return (config.tls_dir / f"{AUTHORITY}.key").exists()


def fingerprint(config: ClusterConfig) -> str:
    """Return the CA's SHA-256 fingerprint, as `openssl x509 -fingerprint -sha256` prints it."""
    digest = _authorities(config.tls_dir / f"{AUTHORITY}.pem")[-1].fingerprint(hashes.SHA256())
    return digest.hex(":").upper()


def ca_key_warning(config: ClusterConfig) -> str:
    """Return a warning if the CA key is on a node of a multi-machine cluster, or an empty string."""
    if all(node.raft.is_loopback for node in config.nodes) or not authority_key_is_here(config):
        return ""
    return (
        f"{config.tls_dir}: anyone who reads ca.key can impersonate any node; keep it where `qaexchange init` runs, "
        "and off the nodes"
    )


# --- issuing --------------------------------------------------------------------------------------------------------


def _make_authority(cluster: str, key: ec.EllipticCurvePrivateKey, now: datetime) -> x509.Certificate:
    # The key's fingerprint lets operators and OpenSSL distinguish two CAs of one cluster.
    identifier = x509.SubjectKeyIdentifier.from_public_key(key.public_key())
    name = _common_name(f"qaexchange {cluster} CA {identifier.digest.hex()[:8]}")
    return (
        _builder(name, name, key.public_key(), now, now + AUTHORITY_LIFE)
        .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
        .add_extension(_usage(signs_certificates=True), critical=True)
        .add_extension(identifier, critical=False)
        .sign(key, hashes.SHA256())
    )


def _issue(
    config: ClusterConfig,
    name: str,
    authority: x509.Certificate,
    authority_key: ec.EllipticCurvePrivateKey,
    now: datetime,
) -> dict[str, bytes]:
    """Generate a key and a certificate for one node, and return them by file name."""
    key = ec.generate_private_key(ec.SECP256R1())
    expires = min(now + NODE_LIFE, authority.not_valid_after_utc)
    both_ends = [ExtendedKeyUsageOID.CLIENT_AUTH, ExtendedKeyUsageOID.SERVER_AUTH]
    names: list[x509.GeneralName] = [x509.UniformResourceIdentifier(identity_uri(config.id, name))]
    hosts = [*(node.api.host for node in config.nodes if node.name == name), *config.tls.names]
    names += map(_host, dict.fromkeys(hosts))
    issuer_id = authority.extensions.get_extension_for_class(x509.SubjectKeyIdentifier).value
    certificate = (
        _builder(_common_name(f"{config.id}/{name}"), authority.subject, key.public_key(), now, expires)
        .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        .add_extension(_usage(signs_certificates=False), critical=True)
        .add_extension(x509.ExtendedKeyUsage(both_ends), critical=False)
        .add_extension(x509.SubjectAlternativeName(names), critical=False)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
        .add_extension(x509.AuthorityKeyIdentifier.from_issuer_subject_key_identifier(issuer_id), critical=False)
        .sign(authority_key, hashes.SHA256())
    )
    return {f"{name}.key": _pem_of_key(key), f"{name}.pem": _pem(certificate)}


def _host(host: str) -> x509.GeneralName:
    return x509.IPAddress(ipaddress.ip_address(host)) if is_address(host) else x509.DNSName(host)


def _builder(
    subject: x509.Name, issuer: x509.Name, key: ec.EllipticCurvePublicKey, now: datetime, expires: datetime
) -> x509.CertificateBuilder:
    return (
        x509.CertificateBuilder()
        .subject_name(subject)
        .issuer_name(issuer)
        .public_key(key)
        .serial_number(x509.random_serial_number())
        .not_valid_before(now - BACKDATING)
        .not_valid_after(expires)
    )


def _usage(*, signs_certificates: bool) -> x509.KeyUsage:
    return x509.KeyUsage(
        digital_signature=not signs_certificates,
        key_cert_sign=signs_certificates,
        crl_sign=signs_certificates,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        encipher_only=False,
        decipher_only=False,
    )


def _common_name(text: str) -> x509.Name:
    # X.520's length limit; the name is not verified
    return x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, text[:64])])


def _pem(certificate: x509.Certificate) -> bytes:
    return certificate.public_bytes(serialization.Encoding.PEM)


def _pem_of_key(key: ec.EllipticCurvePrivateKey) -> bytes:
    return key.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )


# --- reading --------------------------------------------------------------------------------------------------------


def _load_authority(directory: Path, now: datetime) -> tuple[x509.Certificate, ec.EllipticCurvePrivateKey]:
    """Return the signing CA and its key: the certificate in ca.pem that matches ca.key."""
    path = directory / f"{AUTHORITY}.key"
    bring = (
        "copy it here for this command only (the CA's private key is needed to sign certificates); if there is "
        "no CA yet, run `qaexchange init`"
    )
    key = _key(path, bring)
    where = directory / f"{AUTHORITY}.pem"
    for authority in _authorities(where):
        if authority.public_key() == key.public_key() and isinstance(key, ec.EllipticCurvePrivateKey):
            _check_dates(where, authority, now, "move secrets/tls away and run `qaexchange init` for all nodes")
            return authority, key
    raise SecretsError(f"{path}: does not match any CA in {where}; {bring}")


def _authorities(path: Path) -> list[x509.Certificate]:
    found = _certificates(path, _MAKE_ALL)
    for certificate in found:
        try:
            is_authority = certificate.extensions.get_extension_for_class(x509.BasicConstraints).value.ca
        except x509.ExtensionNotFound, ValueError:
            is_authority = False
        if not is_authority:
            who = certificate.subject.rfc4514_string()
            raise SecretsError(f"{path}: the certificate of {who} is not a CA certificate; {_MAKE_ALL}")
    return found


def _certificates(path: Path, remedy: str) -> list[x509.Certificate]:
    """Read one or more certificates. They may be world-readable; the directory's mode protects them from changes."""
    data = private_files.read(path, remedy, private=False)
    try:
        return list(x509.load_pem_x509_certificates(data))
    except ValueError as error:
        raise SecretsError(f"{path}: contains no PEM certificate ({error}); {remedy}") from None


def _key(path: Path, remedy: str) -> ec.EllipticCurvePrivateKey:
    data = private_files.read(path, remedy)
    try:
        key = serialization.load_pem_private_key(data, password=None)
    except (ValueError, TypeError) as error:  # TypeError means that the key is encrypted
        reason = (
            "it is encrypted, and a node cannot prompt for a password" if isinstance(error, TypeError) else "broken"
        )
        raise SecretsError(f"{path}: contains no usable private key ({reason}); {remedy}") from None
    if not isinstance(key, ec.EllipticCurvePrivateKey):
        raise SecretsError(f"{path}: is not an elliptic-curve key like those from `qaexchange init`; {remedy}")
    return key


def _issued(certificate: x509.Certificate, authority: x509.Certificate) -> bool:
    try:
        certificate.verify_directly_issued_by(authority)
    except ValueError, TypeError, InvalidSignature:
        return False
    return True


def _check_identity(path: Path, certificate: x509.Certificate, cluster: str, name: str) -> None:
    try:
        names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
        uris = names.get_values_for_type(x509.UniformResourceIdentifier)
    except x509.ExtensionNotFound, ValueError:
        uris = []
    expected = identity_uri(cluster, name)
    if uris != [expected]:
        shown = ", ".join(uris) or "an unknown node"
        raise SecretsError(f"{path}: is the certificate of {shown}, not of {expected}. {how_to_renew(name)}")


def _check_dates(path: Path, certificate: x509.Certificate, now: datetime, remedy: str) -> None:
    if now > certificate.not_valid_after_utc:
        raise SecretsError(f"{path}: expired on {_day(certificate.not_valid_after_utc)}. {remedy}")
    if now < certificate.not_valid_before_utc:
        begins = _day(certificate.not_valid_before_utc)
        raise SecretsError(
            f"{path}: is not valid before {begins}, but this machine's time is {_day(now)}; set its clock to the "
            "correct date"
        )


def how_to_renew(name: str) -> str:
    """Return instructions for renewing the certificate of node `name`."""
    return f"Run `qaexchange init --node {name}` where ca.key is, and give {name}.pem and {name}.key to that node"


def _day(when: datetime) -> str:
    return f"{when:%Y-%m-%d %H:%M}Z"


def _now(clock: Clock) -> datetime:
    return datetime.fromtimestamp(clock.wall_ns() // 10**9, UTC)
