"""Test clients for the REST API that use only httpx, not the project's own Python client."""

from __future__ import annotations

import random
import ssl
from collections.abc import Mapping, Sequence
from typing import Any, Final

import httpx
import trio

from chaos.records.history import Level
from chaos.workload.driver import (
    ATTEMPT_S,
    PAUSE_S,
    READS,
    Result,
    batch_item,
    batch_result,
    committed,
    decode,
    encode,
    failed,
    repeatable,
)

_ROUTES: Final = {
    "submit": ("POST", "/api/order/submit"),
    "submit_many": ("POST", "/api/order/batch"),
    "cancel": ("POST", "/api/order/cancel"),
    "modify": ("PUT", "/api/order/modify/{order_id}"),
    "cancel_all": ("POST", "/api/order/cancel-all"),
    "deposit": ("POST", "/api/account/deposit"),
    "withdraw": ("POST", "/api/account/withdraw"),
    "transfer": ("POST", "/api/account/transfer"),
    "spy": ("GET", "/api/account/{account_id}"),
    "steal": ("POST", "/api/account/withdraw"),
    "read_account": ("GET", "/api/account/{account_id}"),
    "read_order": ("GET", "/api/order/{order_id}"),
    "read_by_client_id": ("GET", "/api/order/by-client-id/{account_id}/{client_order_id}"),
    "read_positions": ("GET", "/api/position/account/{account_id}"),
    "read_book": ("GET", "/api/market/orderbook/{instrument_id}?depth={depth}"),
}


class PlainHttp:
    """A REST client for the chaos workload that follows the leader. Reads that may be stale go to a random node."""

    def __init__(
        self,
        urls: Sequence[str],
        token: str,
        rng: random.Random,
        timeout_s: float,
        trust: ssl.SSLContext | None = None,
    ) -> None:
        self._timeout_s = timeout_s  # per request, including retries
        self._urls = list(urls)
        self._url = rng.choice(self._urls)
        self._rng = rng
        headers = {"Authorization": f"Bearer {token}"}
        self._http = httpx.AsyncClient(trust_env=False, headers=headers, verify=trust or True)

    async def __aenter__(self) -> PlainHttp:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self._http.aclose()

    def use_token(self, token: str) -> None:
        self._http.headers["Authorization"] = f"Bearer {token}"

    async def reconnect(self) -> None:
        """Do nothing: HTTP connections hold no client state."""

    async def ask(self, action: str, arguments: Mapping[str, Any], level: Level) -> Result:
        method, path = _ROUTES[action]
        path = path.format_map(arguments)
        if level:
            path += f"{'&' if '?' in path else '?'}level={level}"
        body = None if method == "GET" else encode(arguments)
        again = repeatable(action, arguments)
        unsure = False
        reason = "no request was sent"
        deadline = trio.current_time() + self._timeout_s
        while trio.current_time() < deadline:
            url = self._rng.choice(self._urls) if level == "stale" else self._url
            try:
                with trio.fail_after(ATTEMPT_S):  # httpx times out each read, not the whole response
                    response = await self._http.request(method, url + path, content=body, timeout=ATTEMPT_S)
                answer = decode(response.content)
            except (httpx.ConnectError, httpx.ConnectTimeout) as error:
                reason = f"{url}: {type(error).__name__}"
                await self._elsewhere(url)
                continue
            except (httpx.TransportError, trio.TooSlowError, ValueError) as error:
                unsure = action not in READS
                reason = f"{url}: {type(error).__name__} {error}"
                if not again:
                    break
                await self._elsewhere(url)
                continue
            where: Result = {"node": url}
            if action in READS:
                where["applied_index"] = int(response.headers.get("X-Applied-Index", 0))  # absent while a node starts
            if answer["success"]:
                return where | self._told(action, answer)
            refusal = answer["error"]
            reason = f"{url}: {refusal['code']} {refusal['message']}"
            if refusal["retry"] == "same_id":  # `outcome` would also be unknown where a node cannot look for the key
                unsure = action not in READS
                if not again:
                    break
            elif refusal["retry"] == "no":
                if unsure and refusal["code"] >= 5000:  # a service error says nothing about the earlier attempt
                    break
                return where | failed(refusal)
            leader = refusal["details"].get("leader")
            if leader:
                self._url = leader["url"] if leader["url"] in self._urls else self._next(url)
            elif response.status_code in (421, 503, 504):
                self._url = self._next(url)
            await trio.sleep(refusal["details"].get("retry_after_ms", 1000 * PAUSE_S) / 1000)
        return {"outcome": "unknown" if unsure else "fail", "error": reason}

    def _told(self, action: str, answer: Mapping[str, Any]) -> Result:
        data, receipt = answer["data"], answer.get("receipt")
        if action == "submit_many":
            return batch_result([batch_item(row, row["receipt"]) for row in data["results"]])
        return {"outcome": "ok", **committed(receipt), "result": data}

    def _next(self, url: str) -> str:
        """Return the URL of the next node to try. Trying all nodes in turn finds the leader even if it advertises a
        different address.
        """
        return self._urls[(self._urls.index(url) + 1) % len(self._urls)]

    async def _elsewhere(self, url: str) -> None:
        self._url = self._next(url)
        await trio.sleep(PAUSE_S)


class OneNode:
    """A read-only test client that sends each request to one fixed node, without retries, to detect stale reads from a
    deposed leader.
    """

    def __init__(self, url: str, token: str, timeout_s: float, trust: ssl.SSLContext | None = None) -> None:
        self._url = url
        headers = {"Authorization": f"Bearer {token}"}
        self._http = httpx.AsyncClient(trust_env=False, headers=headers, timeout=timeout_s, verify=trust or True)

    async def __aenter__(self) -> OneNode:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self._http.aclose()

    def use_token(self, token: str) -> None:
        self._http.headers["Authorization"] = f"Bearer {token}"

    async def reconnect(self) -> None:
        """Do nothing: HTTP connections hold no client state."""

    async def ask(self, action: str, arguments: Mapping[str, Any], level: Level) -> Result:
        _, path = _ROUTES[action]
        try:
            response = await self._http.get(self._url + path.format_map(arguments), params={"level": level})
            answer = decode(response.content)
        except (httpx.TransportError, ValueError) as error:
            return {"outcome": "fail", "node": self._url, "error": type(error).__name__}
        if not answer["success"]:
            return {"node": self._url} | failed(answer["error"])
        index = int(response.headers["X-Applied-Index"])
        return {"outcome": "ok", "node": self._url, "applied_index": index, "result": answer["data"]}
