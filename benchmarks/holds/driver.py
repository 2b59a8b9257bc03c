"""Sends requests to a probed node one at a time, checks that they succeed, and notes the longest hold of each."""

from __future__ import annotations

import re
import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, Final, NamedTuple, TextIO

import httpx

from api.rest import ROUTES
from api.server.spec.examples import example_of
from benchmarks.holds.exchange import PASSWORD
from node.host.config.loader import ClusterConfig

BY_NAME: Final = {f"{route.method} {route.path}": route for route in ROUTES}
QUIET_S: Final = 0.05
TIMERS_S: Final = 1.5  # long enough for the risk checks and liquidations that follow a change
AFTERMATH_S_MAX: Final = 15.0  # a liquidation without counterparties never ends


class Hold(NamedTuple):
    seconds: float
    task: str


def require(condition: bool, problem: str) -> None:
    """Exit unless a step had its effect, because it would have measured nothing."""
    if not condition:
        raise SystemExit(problem)


class Driver:
    def __init__(self, config: ClusterConfig, client: httpx.Client, probe: TextIO, holds: dict[str, Hold]) -> None:
        """`probe` is the file that the node writes. `holds` gets the longest hold of each step, by its name."""
        self.config = config
        self.client = client
        self.tokens: dict[str, str] = {}  # by user name
        self.ids: dict[str, Any] = {}  # by name; they fill in paths, and replace the ids in the examples
        self._probe = probe
        self._holds = holds

    @contextmanager
    def step(self, name: str, quiet_s: float = QUIET_S) -> Iterator[None]:
        """Measure the block, and the work that follows it until the node has been idle for `quiet_s`."""
        yield
        holds = [self._holds.get(name, Hold(0.0, ""))]
        deadline = time.monotonic() + AFTERMATH_S_MAX
        while time.monotonic() < deadline:
            time.sleep(quiet_s)
            self.client.get("/livez").raise_for_status()  # waits for a hold that has not ended yet
            lines = [line.split(maxsplit=1) for line in self._probe.read().splitlines()]
            if not lines:
                break
            holds += [Hold(float(seconds), task) for seconds, task in lines]
        self._holds[name] = max(holds)

    def log_in(self, user: str, password: str = PASSWORD) -> Any:
        login = self.send("POST /api/auth/login", username=user, password=password)
        self.tokens[user] = login["token"]
        return login

    def send(
        self,
        name: str,
        *,
        by: str = "",
        query: dict[str, Any] | None = None,
        case: str = "",
        quiet_s: float = QUIET_S,
        **fields: Any,
    ) -> Any:
        """Send the route's example with `fields` changed, and return the response's data. None leaves a field out.

        `by` is the caller: by default the administrator, or `trader` for a route about the caller's own things. `case`
        tells the step from others of the same route.
        """
        route = BY_NAME[name]
        path = re.sub(r"<(\w+)>", lambda match: str(self.ids[match[1]]), route.path)
        is_for_staff = path.startswith(("/admin", "/api/data"))
        token = self.tokens.get(by or ("admin" if is_for_staff else "trader"))
        options: dict[str, Any] = {"params": query, "headers": {"Authorization": f"Bearer {token}"} if token else {}}
        if route.read_body is not None:
            example = example_of(route.path, route.read_body.kind)
            known = {key: self.ids[key] for key in example if key in self.ids}
            body = {key: value for key, value in (example | known | fields).items() if value is not None}
            options["json" if route.read_body.media == "application/json" else "data"] = body
        with self.step(f"{name}, {case}" if case else name, quiet_s):
            response = self.client.request(route.method, path, **options)
        require(response.is_success, f"{name} failed with status {response.status_code}: {response.content[:500]!r}")
        if not response.content.startswith(b'{"success"'):
            return response.content
        return response.json()["data"]
