"""A planned leadership transfer, which clients should not notice."""

from __future__ import annotations

from dataclasses import dataclass, field

import httpx

from chaos.faults import NotInjected, OnOneNode
from chaos.lab.harness import Harness
from node.host.security.secrets import ADMIN_USERNAME

ANSWER_S = 20.0


@dataclass(slots=True)
class Transfer(OnOneNode):
    """A planned transfer of leadership from the node `target` to its healthiest follower, injected like a
    fault.
    """

    target: str
    name: str = field(default="transfer", init=False)

    async def inject(self, harness: Harness) -> None:
        """Ask the leader to transfer leadership. Raises NotInjected if it rejects the request."""
        try:
            answer = await self._ask(harness)
        except httpx.TransportError as error:
            raise NotInjected(f"{self.target} did not answer the request to transfer leadership: {error!r}") from None
        if answer.status_code != httpx.codes.OK:
            raise NotInjected(
                f"the leadership transfer was rejected, so {self.target} did not hand over: "
                f"{answer.json()['error']['message']}"
            )

    async def _ask(self, harness: Harness) -> httpx.Response:
        """Return the response to the transfer, or to the login if that fails."""
        url = harness.config.node(self.target).api_url
        async with httpx.AsyncClient(base_url=url, timeout=ANSWER_S, trust_env=False) as http:
            login = {"username": ADMIN_USERNAME, "password": harness.cluster.administrator_password}
            answer = await http.post("/api/auth/login", json=login)
            if answer.status_code != httpx.codes.OK:
                return answer
            token = answer.json()["data"]["token"]
            return await http.post("/admin/cluster/transfer", json={}, headers={"Authorization": f"Bearer {token}"})

    async def verify(self, harness: Harness) -> str:
        leader = await harness.leader()
        if leader == self.target:
            raise NotInjected(f"{self.target} still leads after it was asked to transfer leadership")
        return f"{leader} leads now"

    async def heal(self, harness: Harness) -> None:
        """Do nothing, because a leadership transfer does not need to be undone."""
