"""The few calls of the Kubernetes API that the Jobs need, in their own namespace."""

from __future__ import annotations

import base64
import logging
import os
import ssl
import time
from collections.abc import Mapping
from http import HTTPStatus
from pathlib import Path
from typing import Any, Final

import httpx

from node.host.errors import OperatorError

log = logging.getLogger(__name__)

ACCOUNT: Final = Path("/var/run/secrets/kubernetes.io/serviceaccount")
TIMEOUT_S: Final = 20.0
RETRY_PAUSE_S: Final = 2.0
_OVERTAKEN: Final = (HTTPStatus.NOT_FOUND, HTTPStatus.CONFLICT, HTTPStatus.TOO_MANY_REQUESTS)

Object = dict[str, Any]


class ApiUnavailable(OperatorError):
    """The API server did not answer, or failed. A later request may succeed."""


class Kubernetes:
    """A client of the API server. Its methods raise ApiUnavailable, or OperatorError if a request is rejected."""

    def __init__(self, http: httpx.Client, namespace: str, retry_s: float = 0.0) -> None:
        self._http = http
        self._namespace = namespace
        self._retry_s = retry_s

    @classmethod
    def in_pod(cls) -> Kubernetes:
        """Connect with the pod's service account."""
        server = httpx.URL(
            scheme="https",
            host=os.environ["KUBERNETES_SERVICE_HOST"],
            port=int(os.environ["KUBERNETES_SERVICE_PORT"]),
        )
        trust = ssl.create_default_context(cafile=ACCOUNT / "ca.crt")
        # Verify as kubectl does. Python's strict mode rejects the CAs of older MicroK8s and EKS clusters.
        trust.verify_flags &= ~ssl.VERIFY_X509_STRICT
        trust.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
        http = httpx.Client(base_url=server, verify=trust, auth=_with_token, timeout=TIMEOUT_S, trust_env=False)
        return cls(http, (ACCOUNT / "namespace").read_text("utf-8"))

    def with_retries(self, seconds: float) -> Kubernetes:
        """Return a client that repeats each request for this long while the API is unavailable.

        Do not stop a pod through it: by the time of a retry, that may no longer be safe.
        """
        return Kubernetes(self._http, self._namespace, seconds)

    def get(self, resource: str, name: str) -> Object | None:
        """Return an object, or None if it does not exist."""
        response = self._request("GET", resource, name, allowed=(HTTPStatus.NOT_FOUND,))
        return response.json() if response.is_success else None

    def read_secret(self, name: str) -> dict[str, bytes] | None:
        secret = self.get("secrets", name)
        if secret is None:
            return None
        return {key: base64.b64decode(value) for key, value in secret.get("data", {}).items()}

    def write_secret(self, name: str, files: Mapping[str, bytes]) -> None:
        self._apply("Secret", name, {key: base64.b64encode(value).decode() for key, value in files.items()})

    def write_config_map(self, name: str, files: Mapping[str, str]) -> None:
        self._apply("ConfigMap", name, files)

    def delete_config_map(self, name: str) -> None:
        self._request("DELETE", "configmaps", name, allowed=(HTTPStatus.NOT_FOUND,))

    def remove_from_config_map(self, name: str, key: str) -> None:
        headers = {"Content-Type": "application/merge-patch+json"}
        change = {"data": {key: None}}
        self._request("PATCH", "configmaps", name, allowed=(HTTPStatus.NOT_FOUND,), headers=headers, json=change)

    def evict(self, pod: Object) -> bool:
        """Stop a pod if its disruption budget allows that. Return False if it does not, or the pod is gone."""
        name = pod["metadata"]["name"]
        eviction = {
            "apiVersion": "policy/v1",
            "kind": "Eviction",
            "metadata": {"name": name},
            "deleteOptions": {"preconditions": {"uid": pod["metadata"]["uid"]}},
        }
        return self._request("POST", "pods", f"{name}/eviction", allowed=_OVERTAKEN, json=eviction).is_success

    def delete_unchanged(self, pod: Object) -> bool:
        """Stop a pod regardless of its budget. Return False if it has changed since it was read."""
        metadata = pod["metadata"]
        options = {"preconditions": {"resourceVersion": metadata["resourceVersion"]}}
        return self._request("DELETE", "pods", metadata["name"], allowed=_OVERTAKEN, json=options).is_success

    def _apply(self, kind: str, name: str, data: Mapping[str, str]) -> None:
        """Create or update an object by server-side apply. Unlike a POST, a role can allow that for one name."""
        self._request(
            "PATCH",
            f"{kind.lower()}s",
            name,
            params={"fieldManager": "qaexchange", "force": "true"},
            headers={"Content-Type": "application/apply-patch+yaml"},
            json={"apiVersion": "v1", "kind": kind, "metadata": {"name": name}, "data": dict(data)},
        )

    def _request(self, method: str, resource: str, name: str, **options: Any) -> httpx.Response:
        end_s = time.monotonic() + self._retry_s
        while True:
            try:
                return self._request_once(method, resource, name, **options)
            except ApiUnavailable as error:
                if time.monotonic() >= end_s:
                    raise
                log.info("Waiting: %s.", error)
            time.sleep(RETRY_PAUSE_S)

    def _request_once(
        self, method: str, resource: str, name: str, allowed: tuple[int, ...] = (), **options: Any
    ) -> httpx.Response:
        group = "/apis/apps/v1" if resource == "statefulsets" else "/api/v1"
        path = f"{group}/namespaces/{self._namespace}/{resource}/{name}"
        try:
            response = self._http.request(method, path, **options)
        except httpx.HTTPError as error:
            raise ApiUnavailable(f"the Kubernetes API did not answer {method} {path}: {error!r}") from error
        if response.is_success or response.status_code in allowed:
            return response
        problem = f"the Kubernetes API answered {method} {path} with {response.status_code}: {response.text[:500]}"
        if response.is_server_error or response.status_code == HTTPStatus.TOO_MANY_REQUESTS:
            raise ApiUnavailable(problem)
        raise OperatorError(problem)


def _with_token(request: httpx.Request) -> httpx.Request:
    """Read the token for each request, because the kubelet renews it."""
    request.headers["Authorization"] = f"Bearer {(ACCOUNT / 'token').read_text('utf-8')}"
    return request
