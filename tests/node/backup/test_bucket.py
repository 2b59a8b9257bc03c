"""The S3 client against a scripted server on loopback: retries, checksums, addressing, TLS and error texts."""

import hashlib
import socket
import subprocess
import sys
import time
from contextlib import ExitStack
from types import SimpleNamespace
from urllib.parse import parse_qs, urlsplit

import botocore.endpoint
import pytest

from node.backup import bucket, s3_client
from node.backup.archive import BackupError
from node.backup.bucket import Bucket
from node.backup.s3_keys import Keys
from tests.authorities import server_context
from tests.scripted_http import RESET, Response, scripted_server

KEYS = Keys("EXAMPLEKEYID", "example/secret+key", "example/session=token")
HASH_OF_CA_NAME = "56c899cd"  # `openssl x509 -subject_hash` of CN=ca


def ok(body="", **headers):
    return Response(200, body, headers)


def error(status, code, message="", headers=None):
    return Response(status, f"<Error><Code>{code}</Code><Message>{message}</Message></Error>", headers or {})


def page(keys, ending=None):
    contents = "".join(f"<Contents><Key>ex/{key}</Key><Size>1</Size></Contents>" for key in keys)
    return ok(f"<List>{contents}<IsTruncated>{str(ending is not None).lower()}</IsTruncated>{ending or ''}</List>")


STARTED = ok("<InitiateMultipartUploadResult><UploadId>1</UploadId></InitiateMultipartUploadResult>")
COMPLETED = ok("<CompleteMultipartUploadResult><ETag>t</ETag></CompleteMultipartUploadResult>")


@pytest.fixture
def scripted():
    """Return a function that gives a bucket that gets these responses in order, and its server."""
    with ExitStack() as servers:

        def start(*responses, tls=None):
            server = servers.enter_context(scripted_server(*responses, tls=tls))
            return Bucket("s3://vault/ex", server.url, "r1", lambda: KEYS), server

        yield start


@pytest.fixture(autouse=True)
def pauses(monkeypatch):
    slept = []
    monkeypatch.setattr(botocore.endpoint, "time", SimpleNamespace(sleep=slept.append, time=time.time))
    return slept


def upload(store, data=b"abc"):
    writer = store.writer("a.tar")
    writer.write(data)
    writer.close()


def test_transient_failures_are_retried(scripted, pauses):
    failures = [error(503, "SlowDown"), error(429, ""), error(400, "RequestTimeout"), RESET]
    store, server = scripted(STARTED, *failures, ok(etag="t"), error(200, "InternalError"), COMPLETED)
    upload(store)
    assert [request.method for request in server.requests] == ["POST", *["PUT"] * 5, "POST", "POST"]
    assert {request.body for request in server.requests if request.method == "PUT"} == {b"abc"}
    assert len(pauses) == 5


def test_retries_are_bounded(scripted):
    store, server = scripted(*[error(503, "SlowDown")] * 9)
    with pytest.raises(BackupError, match="503 SlowDown"):
        store.delete("a.tar")
    assert len(server.requests) == 6


def test_an_endpoint_that_never_answered_fails_quickly(scripted):
    store, server = scripted(*[RESET] * 9)
    with pytest.raises(BackupError, match="does not answer"):
        list(store.names())
    assert len(server.requests) == 2


@pytest.mark.parametrize(
    ("responses", "problem"),
    [
        ([error(403, "AccessDenied")], "403 AccessDenied"),
        ([ok("<Result/>")], "has no UploadId"),
        ([STARTED, ok()], "part has no ETag"),
        ([STARTED, ok(etag="t"), error(400, "InvalidPart")], "400 InvalidPart"),
        ([STARTED, ok(etag="t"), ok(), Response(404)], "upload has no ETag"),
        ([error(403, "SecondLevelDomainForbidden")], r'set \[backup\] addressing = "virtual"'),
        ([Response(301)], r"301 Redirect to another address; check \[backup\] endpoint"),
        ([Response(301, headers={"x-amz-bucket-region": "r2"})], r"the bucket is in r2: set \[backup\] region"),
    ],
)
def test_permanent_failures_are_not_retried(scripted, responses, problem):
    store, server = scripted(*responses)
    with pytest.raises(BackupError, match=problem):
        upload(store)
    assert len(server.requests) == len(responses)


def test_an_error_inside_a_200_is_no_stored_backup(scripted):
    store, _ = scripted(STARTED, ok(etag="t"), *[error(200, "InvalidPart")] * 6)
    with pytest.raises(BackupError, match="InvalidPart"):
        upload(store)


@pytest.mark.parametrize(
    ("response", "problem"),
    [
        (ok("<List><Contents><Key>a</Key></Contents><IsTruncated>false</IsTruncated></List>"), "not from S3"),
        (page("", ""), "not from S3"),
        (page("a", ""), "not from S3"),  # the same page again and again
        (error(200, "AccessDenied"), "AccessDenied"),
        (ok("<html><body>Welcome</body></html>"), "not from S3"),
        (ok("<!DOCTYPE html><br>"), "not from S3"),
        (ok("Welcome"), "not from S3"),
        (ok(), "not from S3"),
    ],
)
def test_a_200_without_a_whole_listing_is_not_an_empty_bucket(scripted, response, problem):
    store, _ = scripted(*[response] * 6)
    with pytest.raises(BackupError, match=problem):
        list(store.names())


@pytest.mark.parametrize("body", ["  ", "<List><Contents><Key>ex/", "<Error><Code>InternalError</Code></Error>"])
def test_a_200_with_truncated_xml_or_a_server_error_is_retried(scripted, body):
    store, _ = scripted(ok(body), page("a"))
    assert list(store.names()) == [("a", 1)]
    store, server = scripted(ok(body), STARTED, ok(etag="t"), ok(body), COMPLETED)
    upload(store)
    assert len(server.requests) == 5


def test_a_listing_is_paged_by_marker(scripted):
    store, server = scripted(page("ab", "<NextMarker>ex/b/</NextMarker>"), page("cd", ""), page("e"))
    assert [name for name, _ in store.names()] == list("abcde")
    queries = [parse_qs(urlsplit(request.target).query) for request in server.requests]
    assert [query.get("marker") for query in queries] == [None, ["ex/b/"], ["ex/d"]]
    assert all(query["delimiter"] == ["/"] and "list-type" not in query for query in queries)


def test_an_upload_succeeds_if_only_the_reply_to_its_completion_was_lost(scripted):
    def lost(then):
        return scripted(STARTED, ok(etag="t"), RESET, error(404, "NoSuchUpload"), then)

    store, server = lost(ok("abc"))
    upload(store)
    assert (server.requests[-1].method, server.requests[-1].target) == ("HEAD", "/vault/ex/a.tar")
    for absent in (Response(404), ok("another size")):
        with pytest.raises(BackupError, match="404 NoSuchUpload"):
            upload(lost(absent)[0])


@pytest.mark.parametrize("rest", [Response(206, "efghi"), ok("abcdefghi")])
def test_an_interrupted_download_resumes(scripted, rest, monkeypatch):
    monkeypatch.setattr(bucket, "READ_BYTES", 3)
    store, server = scripted(error(500, "InternalError"), Response(200, "abcd", {"Content-Length": 9}), rest)
    assert b"".join(store.read("a.tar")) == b"abcdefghi"
    assert [request.headers["range"] for request in server.requests] == [None, None, "bytes=4-"]


def test_a_download_without_progress_fails(scripted):
    store, server = scripted(*[Response(200, "abcd", {"Content-Length": 9})] * 9)
    with pytest.raises(BackupError, match="does not answer"):
        list(store.read("a.tar"))
    assert len(server.requests) == 6


def test_uploads_carry_the_checksum_that_object_lock_requires_and_no_other(scripted, tmp_path, monkeypatch):
    """Over HTTPS, botocore's default is a chunked body with a trailing checksum, which OSS and COS reject."""
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "ca.crt"))
    store, server = scripted(STARTED, ok(etag="t"), COMPLETED, ok(), tls=server_context(tmp_path))
    upload(store)
    store.touch("marker")
    sums = [request.headers["content-md5"] for request in server.requests if request.method == "PUT"]
    assert sums == ["kAFQmDzST7DWlj99KOF/cg==", "1B2M2Y8AsgTpgAmY7PhCfg=="]
    for request in server.requests:
        assert request.headers["x-amz-content-sha256"] == hashlib.sha256(request.body).hexdigest()
        names = " ".join(request.headers).lower()
        assert not any(word in names for word in ("checksum", "trailer", "transfer-encoding", "expect"))


@pytest.mark.parametrize(
    ("addressing", "root"), [("path", "http://storage.test/vault"), ("virtual", "http://vault.storage.test")]
)
def test_addressing_through_a_proxy(scripted, addressing, root, monkeypatch):
    _, proxy = scripted(page(""), ok())
    monkeypatch.setenv("http_proxy", proxy.url)
    store = Bucket("s3://vault/ex", "http://storage.test", "ap-shanghai", lambda: KEYS, addressing)
    assert list(store.names()) == []
    store.delete("a.tar")
    assert [request.target.partition("?")[0].rstrip("/") for request in proxy.requests] == [root, f"{root}/ex/a.tar"]
    assert "/ap-shanghai/s3/aws4_request" in proxy.requests[0].headers["authorization"]


def test_no_proxy_gives_a_direct_connection(scripted, monkeypatch):
    _, proxy = scripted()
    monkeypatch.setenv("http_proxy", proxy.url)
    monkeypatch.setenv("no_proxy", "127.0.0.1")
    store, server = scripted(ok())
    store.delete("a.tar")
    assert (len(server.requests), proxy.requests) == (1, [])


def test_a_persons_aws_settings_change_nothing(scripted, tmp_path, monkeypatch):
    (tmp_path / "config").write_text("not a valid file")
    monkeypatch.setenv("AWS_CONFIG_FILE", str(tmp_path / "config"))
    monkeypatch.setenv("AWS_PROFILE", "missing")
    monkeypatch.setenv("AWS_USE_FIPS_ENDPOINT", "true")
    monkeypatch.setenv("AWS_USE_DUALSTACK_ENDPOINT", "true")
    s3_client._shared_session.cache_clear()
    store, _ = scripted(page("a"))
    assert list(store.names()) == [("a", 1)]


def test_errors_never_show_credentials(scripted):
    store, _ = scripted(error(403, "InvalidToken", f"{' '.join(KEYS)} example%2Fsession%3Dtoken"))
    with pytest.raises(BackupError, match="InvalidToken") as raised:
        store.delete("a.tar")
    assert "example" not in str(raised.value).lower()
    assert raised.value.__cause__ is None


@pytest.mark.parametrize(("variable", "name"), [("SSL_CERT_FILE", f"{HASH_OF_CA_NAME}.0"), ("SSL_CERT_DIR", "")])
def test_the_systems_file_and_directory_of_cas_are_trusted(scripted, tmp_path, monkeypatch, variable, name):
    store, _ = scripted(page("a"), tls=server_context(tmp_path))
    (tmp_path / "ca.crt").rename(tmp_path / f"{HASH_OF_CA_NAME}.0")
    monkeypatch.setenv(variable, str(tmp_path / name))
    assert list(store.names()) == [("a", 1)]


@pytest.mark.parametrize(("trusted", "address"), [("other", "127.0.0.1"), ("own", "127.0.0.2")])
def test_a_certificate_from_another_ca_or_for_another_host_is_rejected(
    scripted, tmp_path, monkeypatch, trusted, address
):
    server_context(tmp_path / "other")
    store, server = scripted(page("a"), tls=server_context(tmp_path / "own", address))
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / trusted / "ca.crt"))
    with pytest.raises(BackupError, match="CERTIFICATE_VERIFY_FAILED"):
        list(store.names())
    assert server.requests == []


@pytest.mark.integration
def test_a_slow_link_stores_a_part_that_takes_longer_than_the_timeout(scripted, tmp_path, monkeypatch):
    def read_slowly(stream, size):
        body = bytearray()
        while piece := stream.read(min(size - len(body), 2**16)):
            body += piece
            time.sleep(0.01)  # 5 s for the part
        return body

    monkeypatch.setattr(s3_client, "TIMEOUT_S", 3.0)
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "ca.crt"))
    store, server = scripted(STARTED, ok(etag="t"), COMPLETED, tls=server_context(tmp_path))
    server.read_body = read_slowly
    upload(store, bytes(bucket.PART_BYTES))
    assert [len(request.body) for request in server.requests if request.method == "PUT"] == [bucket.PART_BYTES]


@pytest.mark.integration
def test_a_node_without_a_bucket_does_not_load_botocore():
    program = (
        "import sys, node.server.app, node.backup.scheduler, node.backup.restore; sys.exit('botocore' in sys.modules)"
    )
    assert subprocess.run([sys.executable, "-c", program]).returncode == 0


def test_an_endpoint_and_a_region_may_have_underscores(monkeypatch):
    resolve = socket.getaddrinfo
    monkeypatch.setattr(socket, "getaddrinfo", lambda _, *rest, **named: resolve("127.0.0.1", *rest, **named))
    with scripted_server(ok()) as server:
        host = f"s3_store:{urlsplit(server.url).port}"
        monkeypatch.setenv("no_proxy", "s3_store")
        Bucket("s3://vault/ex", f"http://{host}", "cn_north", lambda: KEYS).put("a", b"data")
    assert server.requests[0].headers["host"] == host
    assert "/cn_north/s3/aws4_request" in server.requests[0].headers["authorization"]


def test_a_listing_continues_from_a_marker_with_a_plus(scripted):
    """SeaweedFS claims URL encoding if it is asked for, but leaves the marker as it is."""
    ending = "<EncodingType>url</EncodingType><NextMarker>ex/a+1</NextMarker>"
    store, server = scripted(page(["a+1"], ending), page("b"))
    assert [name for name, _ in store.names()] == ["a+1", "b"]
    first, second = (parse_qs(urlsplit(request.target).query) for request in server.requests)
    assert "encoding-type" not in first
    assert second["marker"] == ["ex/a+1"]


def test_a_408_is_retried_a_few_times(scripted):
    store, server = scripted(error(408, ""), ok(), *[error(408, "")] * s3_client.TRIES)
    store.put("a", b"data")
    with pytest.raises(BackupError, match="408"):
        store.put("a", b"data")
    assert len(server.requests) == 2 + s3_client.TRIES
