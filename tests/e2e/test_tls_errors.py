"""A failed write on one TLS connection does not break another connection of the same thread."""

import socket
import ssl
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from email.message import EmailMessage
from types import SimpleNamespace
from unittest.mock import Mock

import pytest
import trio
from botocore.awsrequest import AWSRequest
from botocore.exceptions import BotoCoreError

from api.access.identity.mail import Mailer
from api.base.settings import MailSettings
from consensus.network.links import _Outgoing
from consensus.network.tls import LinkSecurity
from node.backup.s3_client import _Transport
from node.cli import cluster
from qaexchange import SyncClient
from qaexchange.tls_stream import TlsStream
from tests.consensus.certificate_authority import Authority

pytestmark = pytest.mark.integration

HOST = "127.0.0.1"
LARGE = bytes(16_000_000)  # more than the kernel buffers
REJECTION = b"HTTP/1.1 413 Content Too Large\r\nContent-Length: 0\r\n\r\n"


@pytest.fixture
def server(tmp_path, monkeypatch):
    """The context of a TLS server that default contexts trust."""
    key, certificate = tmp_path / "key.pem", tmp_path / "certificate.pem"
    request = ("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=test")
    names = ("-addext", f"subjectAltName=IP:{HOST}")
    subprocess.run((*request, *names, "-keyout", key, "-out", certificate), check=True, capture_output=True)
    monkeypatch.setenv("SSL_CERT_FILE", str(certificate))
    monkeypatch.setenv("no_proxy", HOST)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate, key)
    context.num_tickets = 0  # reading a ticket would hide the stale error
    return context


def connect(server):
    """Return the two ends of a new TLS connection. The first does not block."""
    near, far = socket.socketpair()
    with ThreadPoolExecutor(1) as thread:
        accepted = thread.submit(server.wrap_socket, far, server_side=True)
        dialled = ssl.create_default_context().wrap_socket(near, server_hostname=HOST)
    dialled.setblocking(False)
    return dialled, accepted.result()


@pytest.fixture
def idle(server):
    """A healthy connection without input."""
    near, far = connect(server)
    with near, far:
        yield near


def assert_usable(idle):
    with pytest.raises(ssl.SSLWantReadError):
        idle.recv(1)


@contextmanager
def hanging_up(server, reply):
    """Yield the port of a server that sends `reply` to one client and closes the connection without reading."""

    def serve():
        sock, _ = listener.accept()
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        with server.wrap_socket(sock, server_side=True) as secured:
            secured.sendall(reply)

    with socket.create_server((HOST, 0)) as listener, ThreadPoolExecutor(1) as thread:
        listener.settimeout(30)
        served = thread.submit(serve)
        yield listener.getsockname()[1]
        served.result()


@pytest.fixture
async def dead_link(tmp_path):
    """The socket of a link whose peer has died."""
    security = LinkSecurity(Authority(tmp_path / "tls").files("a"))
    near, far = socket.socketpair()
    near.setblocking(False)
    far.setblocking(False)

    async def answer_and_die():
        secured, _ = await security.secure(far, dialled=False)
        secured.close()

    async with trio.open_nursery() as nursery:
        nursery.start_soon(answer_and_die)
        link, _ = await security.secure(near, dialled=True)
    with link:
        yield link


async def test_a_message_to_a_dead_node(idle, dead_link):
    outbox = Mock(overfull=False, size=4, take=lambda: b"lost")
    _Outgoing(Mock(outbox=outbox), dead_link, Mock(), Mock()).flush()
    assert dead_link.fileno() == -1
    assert_usable(idle)


async def test_a_hello_to_a_dead_node(idle, dead_link):
    with pytest.raises(BrokenPipeError):
        dead_link.sendall(b"lost")
    assert_usable(idle)


async def test_a_handshake_with_a_dead_node(idle, tmp_path):
    files = Authority(tmp_path / "tls").files("a")
    files.certificate.write_bytes(files.certificate.read_bytes() * 20)  # only a long chain leaves an error
    security = LinkSecurity(files)
    near, far = socket.socketpair()
    near.setblocking(False)
    far.setblocking(False)
    with trio.CancelScope() as scope:
        scope.cancel()  # the peer dies after its first message
        await security.secure(far, dialled=True)
    with pytest.raises(BrokenPipeError):
        await security.secure(near, dialled=False)
    assert_usable(idle)


def test_a_write_to_a_stream(idle, server):
    broken, gone = connect(server)
    gone.close()
    with broken, pytest.raises(BrokenPipeError):
        TlsStream(broken).send_now(b"lost")
    assert_usable(idle)


async def test_closing_a_stream(idle, server):
    broken, gone = connect(server)
    gone.close()
    await TlsStream(broken).aclose()
    assert_usable(idle)


def test_a_request_of_the_blocking_client(idle, server):
    with hanging_up(server, REJECTION) as port, SyncClient([f"https://{HOST}:{port}"]) as client:
        assert client._http.post(client.leader_url, content=LARGE).status_code == 413
    assert_usable(idle)


def test_a_request_of_a_command(idle, server):
    config = SimpleNamespace(tls=SimpleNamespace(clients="tls", authority="", certificate="public.pem"))
    with hanging_up(server, REJECTION) as port, cluster.client(config, f"https://{HOST}:{port}") as http:
        assert http.post("/", content=LARGE).status_code == 413
    assert_usable(idle)


def test_an_upload_to_a_bucket(idle, server):
    with hanging_up(server, REJECTION) as port, suppress(BotoCoreError):
        url = f"https://{HOST}:{port}"
        _Transport(url).send(AWSRequest("PUT", url, data=LARGE).prepare())
    assert_usable(idle)


def test_an_email(idle, server):
    message = EmailMessage()
    message["From"] = "exchange@example.com"
    message["To"] = "user@example.com"
    message.set_content("lost\n" * 100_000)
    with hanging_up(server, b"220 \r\n250 \r\n250 \r\n250 \r\n354 \r\n") as port:
        mailer = Mailer(MailSettings(host=HOST, port=port, tls="tls", sender=message["From"]), str)
        with pytest.raises(OSError, match=r"Server not connected|unexpectedly closed"):
            mailer._send_smtp(message)
    assert_usable(idle)
