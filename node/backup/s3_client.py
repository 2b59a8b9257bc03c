"""botocore's S3 client, set up to work with other services than AWS too, and to trust the system's CAs."""

from __future__ import annotations

import re
import ssl
import threading
from functools import cache, partial
from http import HTTPStatus
from typing import Any, Final, Literal

from botocore.awsrequest import AWSPreparedRequest, AWSRequest, AWSResponse
from botocore.config import Config
from botocore.exceptions import ClientError
from botocore.handlers import set_list_objects_encoding_type_url
from botocore.httpsession import URLLib3Session
from botocore.parsers import ResponseParserError
from botocore.session import Session
from botocore.utils import get_environ_proxies

from consensus.network.tls_socket import clearing_errors
from node.backup.s3_keys import Keys, new_session

TIMEOUT_S: Final = 60.0  # without any data transferred
TRIES: Final = 6  # per request, for transient failures
TIMEOUT_PAUSE_S: Final = 1.0  # after a 408
FIRST_CONTACT_TRIES: Final = 2  # for an endpoint that has never answered: probably a typing mistake
_WEB_PAGE: Final = re.compile(rb"\s*(<!doctype|<html|\w)", re.IGNORECASE)

Addressing = Literal["path", "virtual"]

_session_lock: Final = threading.Lock()  # clients are thread-safe, but a session is not


@cache
def _shared_session() -> Session:
    """Return the session that holds the parsed description of S3's API."""
    session = new_session()
    # Parsing the dates, which we never read, would take most of a listing's time.
    session.get_component("response_parser_factory").set_parser_defaults(timestamp_parser=str)
    return session


def create_client(endpoint: str, region: str, addressing: Addressing, keys: Keys) -> Any:
    """Return a client that signs with `keys`. Raises BotoCoreError, or ValueError for an invalid endpoint."""
    config = Config(
        signature_version="s3v4",
        s3={"addressing_style": addressing, "payload_signing_enabled": True},
        # Alibaba OSS and Tencent COS reject the checksums that botocore adds by default.
        request_checksum_calculation="when_required",
        response_checksum_validation="when_required",
        retries={"mode": "legacy", "total_max_attempts": TRIES},  # the standard mode does not retry every 429
        defaults_mode="legacy",  # AWS_DEFAULTS_MODE=auto would ask the instance metadata for its region
        use_dualstack_endpoint=False,
        use_fips_endpoint=False,
    )
    with _session_lock:
        client = _shared_session().create_client(
            "s3",
            # botocore rejects underscores here, which a container's name or a private region may have.
            region_name=region.replace("_", "-"),
            endpoint_url=endpoint.replace("_", "-"),
            aws_access_key_id=keys.access_key_id,
            aws_secret_access_key=keys.secret_access_key,
            aws_session_token=keys.session_token or None,
            config=config,
        )
    transport = _Transport(endpoint)
    client.meta.events.register("before-endpoint-resolution.s3", partial(_use_endpoint, endpoint))
    client.meta.events.register("before-sign.s3", partial(_use_region, region))
    # With URL encoding, SeaweedFS leaves `NextMarker` unencoded, so a prefix with a + would end a listing early.
    client.meta.events.unregister("before-parameter-build.s3.ListObjects", set_list_objects_encoding_type_url)
    client.meta.events.register("needs-retry.s3", _retry_timeout)
    client.meta.events.register("before-send.s3", transport.respond)
    client.meta.events.register("needs-retry.s3", transport.limit_first_contact)
    return client


def _use_endpoint(endpoint: str, builtins: dict[str, Any], **_: object) -> None:
    builtins["SDK::Endpoint"] = endpoint


def _use_region(region: str, request: AWSRequest, **_: object) -> None:
    request.context.setdefault("signing", {})["region"] = region


def _retry_timeout(attempts: int, response: tuple[AWSResponse, object] | None, **_: object) -> float | None:
    """Return the pause before the retry of a 408, which botocore does not retry."""
    is_timeout = response is not None and response[0].status_code == HTTPStatus.REQUEST_TIMEOUT
    return TIMEOUT_PAUSE_S if is_timeout and attempts < TRIES else None


class _Transport(URLLib3Session):
    """Sends a client's requests. botocore's own transport trusts one file of CAs, and not the system's store."""

    def __init__(self, endpoint: str) -> None:
        super().__init__(timeout=TIMEOUT_S, proxies=get_environ_proxies(endpoint))
        self._has_answered = False

    def _get_ssl_context(self) -> ssl.SSLContext:
        return clearing_errors(ssl.create_default_context())

    def _setup_ssl_cert(self, conn: Any, url: str, verify: object) -> None:
        conn.cert_reqs = "CERT_REQUIRED"  # without adding certifi's CAs

    def respond(self, request: AWSPreparedRequest, **_: object) -> AWSResponse:
        request.headers.pop("Expect", None)  # services differ in how they treat it, above all with an empty body
        response = self.send(request)
        self._has_answered = True
        if 300 <= response.status_code < 400:  # botocore would ask for the bucket's region without end
            error = {"Code": "Redirect", "Message": "to another address; check [backup] endpoint"}
            metadata = {"HTTPStatusCode": response.status_code, "HTTPHeaders": response.headers}
            raise ClientError({"Error": error, "ResponseMetadata": metadata}, request.method)
        if response.status_code == 200 and not request.stream_output and _WEB_PAGE.match(response.content):
            raise ResponseParserError("a web page")  # botocore would report a 500, after all its retries
        return response

    def limit_first_contact(self, attempts: int, caught_exception: Exception | None, **_: object) -> None:
        if caught_exception and not self._has_answered and attempts >= FIRST_CONTACT_TRIES:
            raise caught_exception
