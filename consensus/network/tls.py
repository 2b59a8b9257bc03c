"""Mutual TLS between cluster nodes: a peer is authenticated before any of its bytes are parsed (hazard P14).

Only TLS 1.3 is used. Both ends present a certificate from the cluster's own CA, with a URI that names the cluster and
the node (`identity_uri`); host names are not checked. Sessions are never resumed, so an expired certificate is rejected
at the next link at the latest.

The sockets stay non-blocking. OpenSSL encrypts into the kernel's buffer during the write call, so a TLS link needs no
more tasks or wake-ups than a plain one.
"""

from __future__ import annotations

import socket
import ssl
from dataclasses import dataclass
from pathlib import Path
from typing import Any, NamedTuple

from consensus.errors import Fatal
from consensus.network import protocols
from consensus.network.handshake import tls_handshake
from consensus.network.link_errors import LinkRejected
from consensus.network.tls_socket import clearing_errors

_SCHEME = "qaexchange://"


@dataclass(frozen=True, slots=True)
class TlsFiles:
    """Paths of a node's PEM credentials. `authorities` may hold several CA certificates during a rotation."""

    authorities: Path
    certificate: Path
    key: Path


class Identity(NamedTuple):
    """The cluster and node that a certificate was issued to."""

    cluster: str
    node: str

    def __str__(self) -> str:
        return f"{self.cluster}/{self.node}"


def identity_uri(cluster: str, node: str) -> str:
    """Return the URI that identifies `node` and its cluster in a TLS certificate (the subject alternative name)."""
    return f"{_SCHEME}{cluster}/{node}"


class LinkSecurity:
    """The TLS contexts of this node. The files are read once, so a renewed certificate needs a restart."""

    def __init__(self, files: TlsFiles) -> None:
        """Load this node's TLS certificate, its key and the CA certificates. Raises Fatal if they cannot be used."""
        try:
            self._dialling = _context(ssl.PROTOCOL_TLS_CLIENT, files)
            self._answering = _context(ssl.PROTOCOL_TLS_SERVER, files)
        except (OSError, ValueError) as error:
            raise Fatal(
                f"the certificates of the links cannot be used ({error}): {files.authorities}, {files.certificate}, "
                f"{files.key}; run `qaexchange init`"
            ) from error
        self._answering.num_tickets = 0  # the dialling end must receive nothing after the hello

    async def secure(self, sock: socket.socket, *, dialled: bool) -> tuple[ssl.SSLSocket, Identity]:
        """Run the TLS handshake on `sock`, and return the TLS socket and the peer's identity.

        Takes ownership of `sock` and closes it on failure. Raises OSError, including SSLError, or LinkRejected. The
        caller must set a deadline.
        """
        context = self._dialling if dialled else self._answering
        secured = context.wrap_socket(sock, server_side=not dialled, do_handshake_on_connect=False)
        try:
            await tls_handshake(secured)
            return secured, _identity(secured)
        except BaseException:
            secured.close()
            raise


def _context(protocol: int, files: TlsFiles) -> ssl.SSLContext:
    context = clearing_errors(ssl.SSLContext(protocol))
    context.minimum_version = context.maximum_version = ssl.TLSVersion.TLSv1_3
    context.check_hostname = False  # the identity is the URI, which `_identity` reads
    context.verify_mode = ssl.CERT_REQUIRED
    context.verify_flags |= ssl.VERIFY_X509_STRICT
    context.options |= ssl.OP_NO_TICKET
    context.set_alpn_protocols(protocols.OFFERED)
    context.load_verify_locations(cafile=files.authorities)
    context.load_cert_chain(files.certificate, files.key, password="")  # never prompt for a password
    return context


def _identity(sock: ssl.SSLSocket) -> Identity:
    """Return the cluster and node named in a peer's verified certificate. Raises LinkRejected unless it names exactly
    one node.
    """
    certificate: dict[str, Any] = sock.getpeercert() or {}
    names: list[str] = [value for kind, value in certificate.get("subjectAltName", ()) if kind == "URI"]
    cluster, slash, node = names[0].removeprefix(_SCHEME).partition("/") if len(names) == 1 else ("", "", "")
    if not (slash and cluster and node and identity_uri(cluster, node) == names[0]):
        raise LinkRejected(
            "identity",
            f"its certificate names {', '.join(names) or 'nobody'}, not one node of one cluster",
            "give it a certificate from `qaexchange init --node NAME`",
        )
    return Identity(cluster, node)
