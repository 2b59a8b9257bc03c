"""Backups in S3-compatible storage: signed requests, retries with backoff, and multipart uploads.

Only the configured endpoint is contacted. A backup appears in the bucket when its upload is completed. An interrupted
upload is aborted, at the latest before the same node's next backup. Error texts are public (`GET /api/cluster`), so
credentials are removed from them.
"""

from __future__ import annotations

import base64
import hashlib
import os
import random
import ssl
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path
from typing import Final, Literal
from urllib.parse import urlsplit
from xml.etree import ElementTree
from xml.parsers import expat
from xml.sax.saxutils import escape

import httpx
import msgspec

from node.backup.archive import BackupError
from node.backup.signing import EMPTY, Keys, encoded, query_text, signed
from node.errors import SecretsError
from node.security import private_files

PART_BYTES: Final = 32 * 1024 * 1024  # held in memory while sent; S3 allows 10,000 parts, of equal size
PARTS_MAX: Final = 10_000
PAGE_KEYS: Final = 1_000  # the maximum page size of an S3 listing
ANSWER_BYTES_MAX: Final = 16 * 1024 * 1024
READ_BYTES: Final = 1024 * 1024
TIMEOUT_S: Final = 60.0  # without any data transferred
TRIES: Final = 6  # per request, for transient failures
FIRST_CONTACT_TRIES: Final = 2  # for an endpoint that has never answered: probably a typing mistake
BACKOFF_S: Final = 0.5  # the longest first pause; it doubles with each retry
RETRY_AFTER_S_MAX: Final = 30.0
MESSAGE_CHARS_MAX: Final = 500
KEYS_FILE: Final = "s3.json"  # in the secrets directory
_VARIABLES: Final = ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN")
_TRANSIENT_STATUSES: Final = frozenset({408, 429, 500, 502, 503, 504})
_TRANSIENT_CODES: Final = frozenset({"RequestTimeout", "InternalError", "SlowDown", "ServiceUnavailable"})
_TRUNCATED: Final = frozenset(
    {expat.errors.XML_ERROR_NO_ELEMENTS, expat.errors.XML_ERROR_UNCLOSED_TOKEN, expat.errors.XML_ERROR_PARTIAL_CHAR}
)
_PATH_STYLE_REFUSED: Final = frozenset({"SecondLevelDomainForbidden", "PathStyleDomainForbidden"})  # OSS, COS
_REDACTED_CHARS_MIN: Final = 8  # replacing a shorter key would garble ordinary words


class _KeysFile(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    access_key_id: str
    secret_access_key: str
    session_token: str = ""


class _NoSuchUploadError(BackupError):
    """The service does not know a multipart upload: it was aborted, or is complete already."""


class _TransientError(BackupError):
    """A failure that a retry may fix."""

    def __init__(self, message: str, tries: int, retry_after_s: float = 0.0) -> None:
        super().__init__(message)
        self.tries = tries
        self.retry_after_s = retry_after_s

    def wait_or_raise(self, attempt: int) -> None:
        """Sleep before the next attempt, with exponential backoff and jitter. Raise if this was the last one."""
        if attempt >= self.tries:
            raise BackupError(f"{self} (tried {attempt} times)") from None
        pause_s = BACKOFF_S * 2 ** (attempt - 1) * random.uniform(0.5, 1.0)  # noqa: S311 (jitter)
        time.sleep(max(pause_s, min(self.retry_after_s, RETRY_AFTER_S_MAX)))


def keys_for(secrets_dir: Path, environ: Mapping[str, str] | None = None) -> Keys:
    """Read the S3 credentials from `s3.json` in the secrets directory, or else from the environment. Raises
    SecretsError.
    """
    environ = os.environ if environ is None else environ
    path = secrets_dir / KEYS_FILE
    names = ", ".join(_VARIABLES[:2])
    if not path.exists() and all(environ.get(name) for name in _VARIABLES[:2]):
        return _valid_keys("the environment", {name: environ.get(name, "") for name in _VARIABLES})
    advice = f'write {{"access_key_id": …, "secret_access_key": …}} there with mode 0600, or set {names}'
    data = private_files.read(path, advice)
    try:
        found = msgspec.json.decode(data, type=_KeysFile)
    except (msgspec.MsgspecError, UnicodeDecodeError):  # their texts can quote the file
        expected = "a JSON object with the strings access_key_id, secret_access_key and, optionally, session_token"
        raise SecretsError(f"{path}: must be {expected}; {advice}") from None
    return _valid_keys(str(path), msgspec.structs.asdict(found))


def _valid_keys(source: str, values: Mapping[str, str]) -> Keys:
    """Strip whitespace from S3 credentials and reject any that are invalid in an HTTP header. Errors never show a
    key.
    """
    keys = Keys(*(value.strip() for value in values.values()))
    for name, field, value in zip(values, Keys._fields, keys, strict=True):
        if not value and field != "session_token":
            raise SecretsError(f"{source}: {name} is empty")
        for position, character in enumerate(value, 1):
            if not " " <= character <= "~":
                raise SecretsError(
                    f"{source}: {name} must be printable ASCII, and character {position} is not; copy the value again"
                )
    return keys


class Bucket:
    """A backup store in an S3 bucket.

    `to` is s3://BUCKET or s3://BUCKET/PREFIX. `keys` is the credentials, or a function that returns them for each
    request.
    """

    def __init__(
        self,
        to: str,
        endpoint: str,
        region: str,
        keys: Keys | Callable[[], Keys],
        addressing: Literal["path", "virtual"] = "path",
        transport: httpx.BaseTransport | None = None,
    ) -> None:
        bucket, _, prefix = to.removeprefix("s3://").partition("/")
        self._prefix = f"{prefix.strip('/')}/" if prefix.strip("/") else ""
        self._region = region
        self._keys = (lambda: keys) if isinstance(keys, Keys) else keys
        url = urlsplit(endpoint)
        self._host = f"{bucket}.{url.netloc}" if addressing == "virtual" else url.netloc
        self._root = "" if addressing == "virtual" else f"/{encoded(bucket)}"
        self._url = f"{url.scheme}://{self._host}"
        self._http = httpx.Client(
            timeout=TIMEOUT_S,
            trust_env=False,
            verify=ssl.create_default_context(),
            headers={"Accept-Encoding": "identity"},
            transport=transport,
        )
        self._has_answered = False
        self.place = f"{to} at {url.netloc}"

    def names(self) -> Iterator[tuple[str, int]]:
        common = {"delimiter": "/", "max-keys": str(PAGE_KEYS), "prefix": self._prefix}
        page = {"list-type": "2"}
        while True:
            tree = self._xml("GET", "", common | page)
            for item in tree.iterfind("{*}Contents"):
                if not (size := _text(item, "Size")).isdecimal():
                    raise self.malformed("a listed object has no Size")
                yield _text(item, "Key").removeprefix(self._prefix), int(size)
            if _text(tree, "IsTruncated") != "true":
                return
            previous, page = page, _next_page(tree)
            if page in ({}, previous):
                raise self.malformed("a truncated listing has no new NextContinuationToken or NextMarker")

    def writer(self, name: str) -> _Upload:
        return _Upload(self, name)

    def touch(self, name: str, data: bytes = b"") -> None:
        self.put(name, data)

    def put(self, name: str, data: bytes) -> None:
        self.ask("PUT", name, body=data)

    def read(self, name: str) -> Iterator[bytes]:
        """Download an object. An interrupted download resumes where it stopped."""
        offset = attempt = 0
        while True:
            try:
                for piece in self._read_from(name, offset):
                    offset, attempt = offset + len(piece), 0
                    yield piece
            except _TransientError as error:
                attempt += 1
                error.wait_or_raise(attempt)
            else:
                return

    def _read_from(self, name: str, offset: int) -> Iterator[bytes]:
        keys = self._keys()
        url, headers = self._signed(keys, "GET", name, {}, {}, EMPTY)
        if offset:
            headers["range"] = f"bytes={offset}-"
        try:
            with self._http.stream("GET", url, headers=headers) as answer:
                self._has_answered = True
                if not answer.is_success:
                    answer.read()
                    raise self._refused(answer, keys)
                skip = 0 if answer.status_code == httpx.codes.PARTIAL_CONTENT else offset  # Range may be ignored
                for piece in answer.iter_bytes(READ_BYTES):  # decoded, in case a proxy compresses anyway
                    if len(piece) > skip:
                        yield piece[skip:]
                    skip = max(0, skip - len(piece))
        except httpx.HTTPError as error:
            raise self._unreachable(error, keys) from None

    def delete(self, name: str) -> None:
        self.ask("DELETE", name)

    def clean(self, own: Callable[[str], bool]) -> None:
        for item in self._xml("GET", "", {"uploads": "", "prefix": self._prefix}).iterfind("{*}Upload"):
            name = _text(item, "Key").removeprefix(self._prefix)
            if own(name):
                self.ask("DELETE", name, {"uploadId": _text(item, "UploadId")})

    def ask(self, method: str, name: str, query: Mapping[str, str] | None = None, body: bytes = b"") -> httpx.Response:
        """Send a signed S3 request for the object `name`, or for the bucket itself if `name` is empty. Transient
        failures are retried. Raises BackupError or SecretsError.
        """
        payload = hashlib.sha256(body).hexdigest()
        extra = {}
        if method == "PUT":  # required by buckets with Object Lock
            extra["content-md5"] = base64.b64encode(hashlib.md5(body, usedforsecurity=False).digest()).decode()
        has_xml = method == "POST" or (method == "GET" and not name)
        attempt = 0
        while True:
            keys = self._keys()
            url, headers = self._signed(keys, method, name, query or {}, extra, payload)
            try:
                return self._send(keys, method, url, headers, body, has_xml)
            except _TransientError as error:
                attempt += 1
                error.wait_or_raise(attempt)

    def _send(
        self, keys: Keys, method: str, url: str, headers: dict[str, str], body: bytes, has_xml: bool = False
    ) -> httpx.Response:
        try:
            answer = self._http.request(method, url, headers=headers, content=body or None)
        except httpx.HTTPError as error:
            raise self._unreachable(error, keys) from None
        self._has_answered = True
        # S3 can send its 200 first, and then fail in the body.
        if not answer.is_success or (has_xml and _tag(self.parsed(answer)) == "Error"):
            raise self._refused(answer, keys)
        return answer

    def _signed(
        self, keys: Keys, method: str, name: str, query: Mapping[str, str], extra: Mapping[str, str], payload: str
    ) -> tuple[str, dict[str, str]]:
        path = f"{self._root}/{encoded(self._prefix + name, '/')}" if name else self._root or "/"
        headers = signed(keys, self._region, method, self._host, path, query, extra, payload, datetime.now(UTC))
        return f"{self._url}{path}" + (f"?{query_text(query)}" if query else ""), headers

    def _xml(self, method: str, name: str, query: Mapping[str, str]) -> ElementTree.Element:
        return self.parsed(self.ask(method, name, query))

    def parsed(self, answer: httpx.Response) -> ElementTree.Element:
        """Parse an XML response. Reject one with a DOCTYPE, which S3 never sends and which could define XML
        entities.
        """
        if len(answer.content) > ANSWER_BYTES_MAX or b"<!DOCTYPE" in answer.content:
            raise self.malformed("the XML response is too large or contains a DOCTYPE")
        try:
            tree = ElementTree.fromstring(answer.content.lstrip())  # noqa: S314 (no document type, so no entities)
        except ElementTree.ParseError as error:
            if expat.errors.messages[error.code] in _TRUNCATED:
                raise _TransientError(f"{self.place}: the XML response is truncated ({error})", TRIES) from error
            raise self.malformed(str(error)) from error
        if _tag(tree).lower() == "html":
            raise self.malformed("it is a web page")
        return tree

    def malformed(self, reason: str) -> BackupError:
        return BackupError(f"{self.place}: the response is not from S3 ({reason}); check [backup] endpoint")

    def _refused(self, answer: httpx.Response, keys: Keys) -> BackupError:
        """Return the error for a failed response, with the reason that the storage service gives."""
        code = message = advice = ""
        with suppress(BackupError):
            tree = self.parsed(answer)
            code, message = _text(tree, "Code"), _text(tree, "Message")
        region = answer.headers.get("x-amz-bucket-region", "")
        if code in _PATH_STYLE_REFUSED:
            advice = '; set [backup] addressing = "virtual"'
        elif region not in ("", self._region):
            advice = f"; the bucket is in {_redacted(region, keys)}: set [backup] region"
        text = f"{self.place}: {answer.status_code} {_redacted(f'{code} {message}', keys)}".rstrip() + advice
        if answer.status_code in _TRANSIENT_STATUSES or code in _TRANSIENT_CODES:
            retry_after = answer.headers.get("retry-after", "")
            return _TransientError(text, TRIES, float(retry_after) if retry_after.isdecimal() else 0.0)
        return _NoSuchUploadError(text) if code == "NoSuchUpload" else BackupError(text)

    def _unreachable(self, error: httpx.HTTPError, keys: Keys) -> BackupError:
        detail = "" if isinstance(error, httpx.ProtocolError) else f" {_redacted(str(error), keys)}"  # quotes headers
        text = f"{self.place}: the storage service does not answer ({type(error).__name__}{detail})"
        return _TransientError(text, TRIES if self._has_answered else FIRST_CONTACT_TRIES)


def _next_page(tree: ElementTree.Element) -> dict[str, str]:
    """Return the query for the page after a truncated listing, or an empty one if the listing does not say.

    Services without ListObjectsV2, such as Tencent COS, answer in the first version's format, which pages by marker.
    """
    if token := _text(tree, "NextContinuationToken"):
        return {"list-type": "2", "continuation-token": token}
    keys = (_text(item, "Key") for item in tree.iterfind("{*}Contents"))
    marker = _text(tree, "NextMarker") or max(keys, default="")
    return {"marker": marker} if marker else {}


def _redacted(text: str, keys: Keys) -> str:
    """Return text from the storage service or a library as one truncated line without credentials."""
    for key in sorted(keys, key=len, reverse=True):
        if len(key) >= _REDACTED_CHARS_MIN:
            text = text.replace(key, "[redacted]").replace(encoded(key), "[redacted]")
    return " ".join(text.split())[:MESSAGE_CHARS_MAX]


class _Upload:
    def __init__(self, bucket: Bucket, name: str) -> None:
        self._bucket, self._name = bucket, name
        tree = bucket.parsed(bucket.ask("POST", name, {"uploads": ""}))
        self._id = _text(tree, "UploadId")
        if not self._id:
            raise bucket.malformed("a new upload has no UploadId")
        self._part = bytearray()
        self._tags: list[str] = []
        self._size = 0

    def write(self, data: bytes) -> None:
        self._part += data
        self._size += len(data)
        while len(self._part) >= PART_BYTES:
            self._send(bytes(self._part[:PART_BYTES]))
            del self._part[:PART_BYTES]

    def close(self) -> None:
        if self._part or not self._tags:
            self._send(bytes(self._part))
        parts = "".join(
            f"<Part><PartNumber>{number}</PartNumber><ETag>{escape(tag)}</ETag></Part>"
            for number, tag in enumerate(self._tags, 1)
        )
        body = f"<CompleteMultipartUpload>{parts}</CompleteMultipartUpload>".encode()
        try:
            self._bucket.ask("POST", self._name, {"uploadId": self._id}, body)
        except _NoSuchUploadError:  # also the answer to a retry, if the reply to the first attempt was lost
            if not self._is_stored():
                raise

    def _is_stored(self) -> bool:
        try:
            return self._bucket.ask("HEAD", self._name).headers.get("content-length") == str(self._size)
        except BackupError:
            return False

    def abort(self) -> None:
        with suppress(BackupError, SecretsError):
            self._bucket.ask("DELETE", self._name, {"uploadId": self._id})

    def _send(self, part: bytes) -> None:
        number = len(self._tags) + 1
        if number > PARTS_MAX:
            raise BackupError(f"{self._bucket.place}: a backup is larger than {PARTS_MAX * PART_BYTES >> 30} GiB")
        query = {"partNumber": str(number), "uploadId": self._id}
        tag = self._bucket.ask("PUT", self._name, query, part).headers.get("etag")
        if not tag:
            raise self._bucket.malformed("an uploaded part has no ETag")
        self._tags.append(tag)


def _text(item: ElementTree.Element, name: str) -> str:
    return item.findtext(f"{{*}}{name}") or ""


def _tag(item: ElementTree.Element) -> str:
    return item.tag.rpartition("}")[2]
