"""The S3 client against scripted responses: retries, checksums, addressing and error texts. No network is used."""

import gzip
from types import SimpleNamespace

import httpx
import pytest

from node.backup import bucket
from node.backup.archive import BackupError
from node.backup.bucket import Bucket
from node.backup.signing import Keys

KEYS = Keys("EXAMPLEKEYID", "example/secret+key", "example/session=token")
STARTED = "<InitiateMultipartUploadResult><UploadId>1</UploadId></InitiateMultipartUploadResult>"


def ok(body="", **headers):
    return httpx.Response(200, content=body, headers=headers)


def error(status, code, message="", headers=None):
    return httpx.Response(
        status, text=f"<Error><Code>{code}</Code><Message>{message}</Message></Error>", headers=headers
    )


def scripted(*responses, addressing="path"):
    """A bucket that gets these responses in order, and the list of its requests."""
    remaining, requests = list(responses), []

    def respond(request):
        requests.append(request)
        response = remaining.pop(0)
        if isinstance(response, Exception):
            raise response
        return response

    transport = httpx.MockTransport(respond)
    return Bucket("s3://vault/ex", "https://storage.test", "r1", KEYS, addressing, transport), requests


@pytest.fixture(autouse=True)
def pauses(monkeypatch):
    slept = []
    monkeypatch.setattr(bucket, "time", SimpleNamespace(sleep=slept.append))
    return slept


def upload(store):
    writer = store.writer("a.tar")
    writer.write(b"abc")
    writer.close()


def test_transient_failures_are_retried_with_growing_random_pauses(pauses):
    failures = [error(503, "SlowDown"), error(429, ""), error(400, "RequestTimeout"), httpx.ReadError("reset")]
    store, requests = scripted(ok(STARTED), *failures, ok(etag="t"), error(200, "InternalError"), ok("<Done/>"))
    upload(store)
    assert [request.method for request in requests] == ["POST", *["PUT"] * 5, "POST", "POST"]
    shares = [pause / longest for pause, longest in zip(pauses, (0.5, 1, 2, 4, 0.5), strict=True)]
    assert all(0.5 <= share <= 1 for share in shares)
    assert len(set(shares)) > 1


def test_retries_and_retry_after_are_bounded(pauses):
    store, _ = scripted(*(error(503, "SlowDown", headers={"retry-after": "9999"}) for _ in range(6)))
    with pytest.raises(BackupError, match=r"503 SlowDown \(tried 6 times\)"):
        store.delete("a.tar")
    assert pauses == [30] * 5


def test_an_endpoint_that_never_answered_fails_quickly():
    store, _ = scripted(httpx.ConnectError("refused"), httpx.ConnectError("refused"))
    with pytest.raises(BackupError, match=r"does not answer \(ConnectError refused\) \(tried 2 times\)"):
        list(store.names())


@pytest.mark.parametrize(
    ("responses", "problem"),
    [
        ([error(403, "AccessDenied")], "403 AccessDenied"),
        ([ok("<Result/>")], "has no UploadId"),
        ([ok(STARTED), ok()], "has no ETag"),
        ([ok(STARTED), ok(etag="t"), error(200, "InvalidPart")], "200 InvalidPart"),
        ([error(403, "SecondLevelDomainForbidden")], r'set \[backup\] addressing = "virtual"'),
    ],
)
def test_permanent_failures_are_not_retried(responses, problem, pauses):
    with pytest.raises(BackupError, match=problem):
        upload(scripted(*responses)[0])
    assert pauses == []


@pytest.mark.parametrize("content", ["<Contents><Key>a</Key></Contents>", "<IsTruncated>true</IsTruncated>"])
def test_a_malformed_listing_is_an_error(content):
    with pytest.raises(BackupError, match="the response is not from S3"):
        list(scripted(ok(f"<List>{content}</List>"))[0].names())


def page(keys, ending):
    contents = "".join(f"<Contents><Key>ex/{key}</Key><Size>1</Size></Contents>" for key in keys)
    return ok(f"<List>{contents}<IsTruncated>{str(ending is not None).lower()}</IsTruncated>{ending or ''}</List>")


def test_a_service_without_continuation_tokens_is_paged_by_marker():
    store, requests = scripted(page("ab", "<NextMarker>ex/b/</NextMarker>"), page("cd", ""), page("e", None))
    assert [name for name, _ in store.names()] == list("abcde")
    assert [request.url.params.get("marker") for request in requests] == [None, "ex/b/", "ex/d"]
    assert {request.url.params["delimiter"] for request in requests} == {"/"}
    with pytest.raises(BackupError, match="no new NextContinuationToken or NextMarker"):
        list(scripted(page("a", ""), page("a", ""))[0].names())


def test_an_upload_succeeds_if_only_the_reply_to_its_completion_was_lost():
    def lost(then):
        return scripted(ok(STARTED), ok(etag="t"), httpx.ReadError("reset"), error(404, "NoSuchUpload"), then)

    store, requests = lost(ok("abc"))
    upload(store)
    assert (requests[-1].method, requests[-1].url.path) == ("HEAD", "/vault/ex/a.tar")
    for absent in (httpx.Response(404), ok("another size")):
        with pytest.raises(BackupError, match="404 NoSuchUpload"):
            upload(lost(absent)[0])


@pytest.mark.parametrize(("status", "rest"), [(206, b"efghi"), (200, b"abcdefghi")])
def test_an_interrupted_download_resumes(status, rest, monkeypatch):
    def interrupted():
        yield b"abcde"
        raise httpx.ReadError("reset")

    monkeypatch.setattr(bucket, "READ_BYTES", 2)
    store, requests = scripted(error(500, "InternalError"), ok(interrupted()), httpx.Response(status, content=rest))
    assert b"".join(store.read("a.tar")) == b"abcdefghi"
    assert [request.headers.get("range") for request in requests] == [None, None, "bytes=4-"]


def test_a_compressing_proxy_does_not_damage_a_download():
    store, requests = scripted(ok(iter([gzip.compress(b"abc")]), **{"content-encoding": "gzip"}))
    assert b"".join(store.read("a.tar")) == b"abc"
    assert requests[0].headers["accept-encoding"] == "identity"


def test_uploads_carry_the_checksum_that_object_lock_requires():
    store, requests = scripted(ok(STARTED), ok(etag="t"), ok("<Done/>"), ok())
    upload(store)
    store.touch("marker")
    sums = [request.headers["content-md5"] for request in requests if request.method == "PUT"]
    assert sums == ["kAFQmDzST7DWlj99KOF/cg==", "1B2M2Y8AsgTpgAmY7PhCfg=="]


@pytest.mark.parametrize(
    ("addressing", "host", "paths"),
    [("path", "storage.test", ["/vault", "/vault/ex/a.tar"]), ("virtual", "vault.storage.test", ["/", "/ex/a.tar"])],
)
def test_addressing(addressing, host, paths):
    store, requests = scripted(ok("<List/>"), ok(), addressing=addressing)
    assert list(store.names()) == []
    store.delete("a.tar")
    assert [request.url.path for request in requests] == paths
    assert {(request.url.host, request.headers["host"]) for request in requests} == {(host, host)}


@pytest.mark.parametrize(
    "failure",
    [
        error(403, "InvalidToken", f"{' '.join(KEYS)} example%2Fsession%3Dtoken"),
        httpx.ConnectError(" ".join(KEYS)),
        httpx.LocalProtocolError("Illegal header value b'example/sess'"),
    ],
)
def test_errors_never_show_credentials(failure):
    with pytest.raises(BackupError) as raised:
        scripted(failure, failure)[0].delete("a.tar")
    assert "example" not in str(raised.value).lower()
    assert raised.value.__cause__ is None


@pytest.mark.parametrize("body", ["", "  ", "<List><Contents><Key>ex/", "<Error><Code>InternalError</Code></Error>"])
@pytest.mark.integration
def test_a_200_with_truncated_xml_or_a_server_error_is_retried(body):
    assert list(scripted(ok(body), page("a", None))[0].names()) == [("a", 1)]
    store, requests = scripted(ok(body), ok(STARTED), ok(etag="t"), ok(body), ok("<Done/>"))
    upload(store)
    assert len(requests) == 5


@pytest.mark.parametrize(
    ("response", "problem"),
    [
        (error(200, "AccessDenied"), "200 AccessDenied"),
        (ok("<html><body>Welcome</body></html>"), "not from S3"),
        (ok("Welcome"), "not from S3"),
    ],
)
def test_a_200_without_a_listing_is_not_an_empty_bucket(response, problem):
    with pytest.raises(BackupError, match=problem):
        list(scripted(response)[0].names())
