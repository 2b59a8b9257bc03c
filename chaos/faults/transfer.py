"""A planned leadership transfer, which clients should not notice."""

from __future__ import annotations

from dataclasses import dataclass, field

import httpx

from chaos.faults import NotInjected
from chaos.harness import Harness
from node.security.secrets import ADMIN_USERNAME

ANSWER_S = 20.0


@dataclass(slots=True)
class Transfer:
    """A planned transfer of leadership from the node `target` to its healthiest follower, injected like a
    fault.
    """

    target: str
    name: str = field(default="transfer", init=False)

    async def inject(self, harness: Harness) -> None:
        """Ask the leader to transfer leadership. Raises NotInjected if it rejects the request."""
        async with httpx.AsyncClient(
            base_url=harness.config.node(self.target).api_url, timeout=ANSWER_S, trust_env=False
        ) as http:
            login = {"username": ADMIN_USERNAME, "password": harness.cluster.administrator_password}
            token = (await http.post("/api/auth/login", json=login)).json()["data"]["token"]
            answer = await http.post("/admin/cluster/transfer", json={}, headers={"Authorization": f"Bearer {token}"})
        if answer.status_code != httpx.codes.OK:
            raise NotInjected(
                f"the leadership transfer was rejected, so {self.target} did not hand over: "
                f"{answer.json()['error']['message']}"
            )

    async def verify(self, harness: Harness) -> str:
        leader = await harness.leader()
        if leader == self.target:
            raise NotInjected(f"{self.target} still leads after it was asked to transfer leadership")
        return f"{leader} leads now"

    async def heal(self, harness: Harness) -> None:
        """Do nothing, because a leadership transfer does not need to be undone."""
