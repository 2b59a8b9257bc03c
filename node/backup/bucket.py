"""Backups in S3-compatible storage.

A backup appears in the bucket when its multipart upload is completed. An interrupted upload is aborted, at the latest
before the same node's next backup. Error texts are public (`GET /api/cluster`), so credentials are removed from them.
"""

from __future__ import annotations

import base64
import hashlib
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from http import HTTPStatus
from typing import Any, Final
from urllib.parse import quote, urlsplit

from botocore import exceptions
from botocore.parsers import ResponseParserError
from urllib3.exceptions import HTTPError

from node.backup.archive import BackupError
from node.backup.s3_client import TRIES, Addressing, create_client
from node.backup.s3_keys import Keys
from node.host.errors import SecretsError

PART_BYTES: Final = 32 * 1024 * 1024  # held in memory while sent; S3 allows 10,000 parts, of equal size
PARTS_MAX: Final = 10_000
PAGE_KEYS: Final = 1_000  # the maximum page size of an S3 listing
READ_BYTES: Final = 1024 * 1024
MESSAGE_CHARS_MAX: Final = 500
_NETWORK_ERRORS: Final = (
    exceptions.ConnectionError,
    exceptions.HTTPClientError,
    exceptions.IncompleteReadError,
    HTTPError,
)
_PATH_STYLE_REFUSED: Final = frozenset({"SecondLevelDomainForbidden", "PathStyleDomainForbidden"})  # OSS, COS
_REDACTED_CHARS_MIN: Final = 8  # replacing a shorter key would garble ordinary words


class _NoSuchUploadError(BackupError):
    """The service does not know a multipart upload: it was aborted, or is complete already."""


class Bucket:
    """A backup store in an S3 bucket.

    `to` is s3://BUCKET or s3://BUCKET/PREFIX. `keys` returns the credentials for each request.
    """

    def __init__(
        self, to: str, endpoint: str, region: str, keys: Callable[[], Keys], addressing: Addressing = "path"
    ) -> None:
        self._bucket, _, prefix = to.removeprefix("s3://").partition("/")
        self._prefix = f"{prefix.strip('/')}/" if prefix.strip("/") else ""
        self._endpoint = endpoint
        self._region = region
        self._keys = keys
        self._addressing: Addressing = addressing
        self._current: tuple[Keys, Any] | None = None  # a client, and the keys that it signs with
        self.place = f"{to} at {urlsplit(endpoint).netloc}"

    def names(self) -> Iterator[tuple[str, int]]:
        is_complete = False
        with self._client() as client:
            listing = client.get_paginator("list_objects")  # Tencent COS lacks the second version
            for page in listing.paginate(Bucket=self._bucket, Prefix=self._prefix, Delimiter="/", MaxKeys=PAGE_KEYS):
                for item in page.get("Contents", []):
                    if not item.keys() >= {"Key", "Size"}:
                        raise self.malformed("a listed object has no Key or Size")
                    yield item["Key"].removeprefix(self._prefix), item["Size"]
                is_complete = page.get("IsTruncated") is False
        if not is_complete:  # botocore reads an empty response as an empty bucket
            raise self.malformed("it is not a complete listing")

    def writer(self, name: str) -> _Upload:
        return _Upload(self, name)

    def touch(self, name: str, data: bytes = b"") -> None:
        self.put(name, data)

    def put(self, name: str, data: bytes) -> None:
        self.call("put_object", name, Body=data, ContentMD5=_md5(data))

    def read(self, name: str) -> Iterator[bytes]:
        """Download an object. An interrupted download resumes where it stopped."""
        offset = failures = 0
        while True:
            remainder = {"Range": f"bytes={offset}-"} if offset else {}
            response = self.call("get_object", name, **remainder)
            is_partial = response["ResponseMetadata"]["HTTPStatusCode"] == HTTPStatus.PARTIAL_CONTENT
            skip = 0 if is_partial else offset  # a service may ignore Range
            try:
                with closing(response["Body"]) as body:
                    for piece in body.iter_chunks(READ_BYTES):
                        if new := piece[skip:]:
                            offset += len(new)
                            failures = 0
                            yield new
                        skip = max(0, skip - len(piece))
                return
            except _NETWORK_ERRORS as error:
                failures += 1
                if failures >= TRIES:
                    raise self._failed(error, self._keys()) from None

    def delete(self, name: str) -> None:
        self.call("delete_object", name)

    def clean(self, own: Callable[[str], bool]) -> None:
        with self._client() as client:
            listing = client.list_multipart_uploads(Bucket=self._bucket, Prefix=self._prefix)
        for upload in listing.get("Uploads", []):
            name = upload["Key"].removeprefix(self._prefix)
            if own(name):
                self.call("abort_multipart_upload", name, UploadId=upload["UploadId"])

    def call(self, operation: str, name: str, **parameters: object) -> dict[str, Any]:
        """Run one of botocore's S3 operations on the object `name`. Raises BackupError or SecretsError."""
        with self._client() as client:
            return getattr(client, operation)(Bucket=self._bucket, Key=self._prefix + name, **parameters)

    def malformed(self, reason: str) -> BackupError:
        return BackupError(f"{self.place}: the response is not from S3 ({reason}); check [backup] endpoint")

    @contextmanager
    def _client(self) -> Iterator[Any]:
        """Yield a client with the current keys, and turn its errors into BackupError."""
        keys = self._keys()
        current = self._current
        try:
            if current is None or current[0] != keys:
                current = keys, create_client(self._endpoint, self._region, self._addressing, keys)
                self._current = current
            yield current[1]
        except exceptions.ClientError as error:
            raise self._refused(error.response, keys) from None
        except ResponseParserError, exceptions.PaginationError:
            raise self.malformed("it is a web page, or invalid XML") from None
        except (exceptions.BotoCoreError, HTTPError, ValueError) as error:
            raise self._failed(error, keys) from None

    def _refused(self, response: dict[str, Any], keys: Keys) -> BackupError:
        """Return the error for a failed response, with the reason that the storage service gives."""
        error = response.get("Error", {})
        metadata = response["ResponseMetadata"]
        code = error.get("Code") or ""
        status = str(metadata["HTTPStatusCode"])
        name = "" if code == status else code  # botocore repeats the status if the response has no code
        reason = _redacted(f"{status} {name} {error.get('Message') or ''}", keys)
        text = f"{self.place}: {reason}"
        region = metadata["HTTPHeaders"].get("x-amz-bucket-region", self._region)
        if code in _PATH_STYLE_REFUSED:
            text += '; set [backup] addressing = "virtual"'
        elif region != self._region:
            text += f"; the bucket is in {_redacted(region, keys)}: set [backup] region"
        return _NoSuchUploadError(text) if code == "NoSuchUpload" else BackupError(text)

    def _failed(self, error: Exception, keys: Keys) -> BackupError:
        reason = _redacted(str(error), keys)
        if isinstance(error, _NETWORK_ERRORS):
            return BackupError(f"{self.place}: the storage service does not answer ({reason})")
        return BackupError(f"{self.place}: {reason}")


def _md5(data: bytes) -> str:
    """Return the checksum that a bucket with Object Lock requires."""
    return base64.b64encode(hashlib.md5(data, usedforsecurity=False).digest()).decode()


def _redacted(text: str, keys: Keys) -> str:
    """Return text from the storage service or a library as one truncated line without credentials."""
    for key in sorted(keys, key=len, reverse=True):
        if len(key) >= _REDACTED_CHARS_MIN:
            text = text.replace(key, "[redacted]").replace(quote(key, safe=""), "[redacted]")
    return " ".join(text.split())[:MESSAGE_CHARS_MAX]


class _Upload:
    def __init__(self, bucket: Bucket, name: str) -> None:
        self._bucket, self._name = bucket, name
        self._id = bucket.call("create_multipart_upload", name).get("UploadId")
        if not self._id:
            raise bucket.malformed("a new upload has no UploadId")
        self._part = bytearray()
        self._sent: list[dict[str, object]] = []
        self._size = 0

    def write(self, data: bytes) -> None:
        self._part += data
        self._size += len(data)
        while len(self._part) >= PART_BYTES:
            self._send(bytes(self._part[:PART_BYTES]))
            del self._part[:PART_BYTES]

    def close(self) -> None:
        if self._part or not self._sent:
            self._send(bytes(self._part))
        try:
            response = self._call("complete_multipart_upload", MultipartUpload={"Parts": self._sent})
        except _NoSuchUploadError:  # also the answer to a retry, if the reply to the first attempt was lost
            if not self._is_stored():
                raise
        else:
            if "ETag" not in response and not self._is_stored():  # S3 sends its 200 before it knows the result
                raise self._bucket.malformed("a completed upload has no ETag")

    def abort(self) -> None:
        with suppress(BackupError, SecretsError):
            self._call("abort_multipart_upload")

    def _is_stored(self) -> bool:
        try:
            return self._bucket.call("head_object", self._name).get("ContentLength") == self._size
        except BackupError:
            return False

    def _send(self, part: bytes) -> None:
        number = len(self._sent) + 1
        if number > PARTS_MAX:
            raise BackupError(f"{self._bucket.place}: a backup is larger than {PARTS_MAX * PART_BYTES >> 30} GiB")
        tag = self._call("upload_part", PartNumber=number, Body=part, ContentMD5=_md5(part)).get("ETag")
        if not tag:
            raise self._bucket.malformed("an uploaded part has no ETag")
        self._sent.append({"PartNumber": number, "ETag": tag})

    def _call(self, operation: str, **parameters: object) -> dict[str, Any]:
        return self._bucket.call(operation, self._name, UploadId=self._id, **parameters)
