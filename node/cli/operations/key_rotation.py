"""Safety checks for signing key rotation (`secrets.rotate`): the next step must not invalidate live tokens."""

from __future__ import annotations

from math import ceil

from node.host.config.loader import ClusterConfig
from node.host.security.secrets import SigningKeys, load_signing_keys
from node.host.status.cluster_status import Overview, PollResult


def blockers(config: ClusterConfig, overview: Overview, now_s: float) -> list[str]:
    """Return the reasons why the next step of key rotation would invalidate live tokens. Raises SecretsError.

    The first step is always safe.
    """
    keys = load_signing_keys(config)
    if len(keys.keys) == 1:
        return []
    seen = {result.node.name: result for result in overview.results}
    leader = overview.leader
    names = [member.name for member in leader.members] if leader is not None else list(seen)
    found = [f"{name} {lacks}" for name in names if (lacks := _key_problem(seen.get(name), keys))]
    oldest = next(iter(keys.keys))
    if keys.active != oldest:
        signs_since_s = config.jwt_keys_path.stat().st_mtime  # written by the previous step
        left_h = config.api.token_hours - (now_s - signs_since_s) / 3600
        if left_h > 0:
            found.append(f"tokens signed with key {oldest} may be valid for another {ceil(left_h)} h")
    return found


def shared_key_users(overview: Overview) -> list[str]:
    """Return the nodes that may still sign access tokens with the cluster-wide key instead of their own. If there is no
    leader, return all configured nodes.
    """
    if overview.leader is None:
        return [result.node.name for result in overview.results]
    signing = {view.node for view in overview.views if view.node_key is not None}
    return [member.name for member in overview.leader.members if member.name not in signing]


def _key_problem(result: PollResult | None, keys: SigningKeys) -> str:
    """Check that a node has loaded the expected token signing keys. Return a description of the problem, or an empty
    string.
    """
    if result is None:
        return "is a member but is not in cluster.toml"
    if result.view is None:
        return f"did not report its keys ({result.problem})"
    if (result.view.signing_key, set(result.view.signing_keys)) != (keys.active, set(keys.keys)):
        return "has different keys from this file (it reloads its own every few seconds)"
    return ""
