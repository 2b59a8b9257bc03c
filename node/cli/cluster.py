"""Helpers for commands that query the nodes of a running cluster and find its leader."""

from __future__ import annotations

from typing import Any, Final

import httpx

from node.host.config.loader import ClusterConfig
from node.host.errors import OperatorError
from node.host.security import client_tls
from node.host.status.cluster_status import NodeView, Overview, explain, look_once

TIMEOUT_S: Final = 10.0
POLL_TIMEOUT_S: Final = 1.0


class RequestFailed(OperatorError):
    """A request to the cluster failed."""


def fetch_overview(config: ClusterConfig) -> Overview:
    """Query every node for its status."""
    return look_once(config, POLL_TIMEOUT_S)


def leader_url(overview: Overview) -> str:
    """Return the leader's API URL. It is taken from the Raft membership, because `cluster.toml` may not list the
    leader. Raises RequestFailed.
    """
    view = overview.leader or max((one for one in overview.views if one.leader), key=_term, default=None)
    if view is None or (overview.leader is not None and not overview.can_commit):
        raise RequestFailed(explain(overview))
    for member in view.members:
        if member.name == view.leader:
            return member.api_url
    raise RequestFailed(
        f"cannot find the leader: {view.node} follows {view.leader}, which is not a member; try again in a moment"
    )


def _term(view: NodeView) -> int:
    return view.term


def client(config: ClusterConfig, url: str) -> httpx.Client:
    """Return an HTTP client for one node."""
    return httpx.Client(base_url=url, timeout=TIMEOUT_S, trust_env=False, verify=client_tls.trust(config))


def get(http: httpx.Client, path: str) -> dict[str, Any]:
    """GET `path` and return the response's data. Raises RequestFailed with the node's error message."""
    try:
        return data_of(http.get(path))
    except httpx.HTTPError as error:
        raise RequestFailed(f"{http.base_url}: {type(error).__name__} {error}") from error


def data_of(answer: httpx.Response) -> dict[str, Any]:
    """Return the `data` of a JSON response envelope. Raises RequestFailed with the message of an error response."""
    try:
        envelope = answer.json()
        if envelope["success"]:
            data: dict[str, Any] = envelope["data"]
            return data
        problem = str(envelope["error"]["message"])
    except (ValueError, KeyError, TypeError) as error:
        raise RequestFailed(f"{answer.url}: {type(error).__name__} {error}") from error
    raise RequestFailed(problem)
