"""A failed write on one TLS connection does not break another."""

import socket
import ssl
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest

from consensus.network import tls
from qaexchange.tls_stream import TlsStream


@pytest.fixture
def connect(tmp_path):
    """A function that returns the two ends of a new TLS connection."""
    key, certificate = tmp_path / "key.pem", tmp_path / "certificate.pem"
    request = ("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=test")
    subprocess.run((*request, "-keyout", key, "-out", certificate), check=True, capture_output=True)
    server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    server.load_cert_chain(certificate, key)
    server.num_tickets = 0  # reading a ticket would hide the stale error
    client = ssl.create_default_context(cafile=certificate)

    def connect():
        near, far = socket.socketpair()
        with ThreadPoolExecutor(1) as thread:
            accepted = thread.submit(server.wrap_socket, far, server_side=True)
            dialled = client.wrap_socket(near, server_hostname="test")
        dialled.setblocking(False)
        return dialled, accepted.result()

    return connect


def write_as_a_stream(sock):
    with pytest.raises(BrokenPipeError):
        TlsStream(sock).send_now(b"lost")


def write_as_a_link(sock):
    with pytest.raises(BrokenPipeError):
        sock.send(b"lost")
    tls.clear_openssl_errors()


@pytest.mark.integration
@pytest.mark.parametrize("write", [write_as_a_stream, write_as_a_link])
def test_an_idle_connection_stays_usable(connect, write):
    healthy, peer = connect()
    broken, gone = connect()
    with healthy, peer, broken:
        gone.close()
        write(broken)
        with pytest.raises(ssl.SSLWantReadError):
            healthy.recv(1)
