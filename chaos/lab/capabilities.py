"""Detection of the fault-injection capabilities that this machine supports."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from functools import cache
from types import MappingProxyType
from typing import Final

from chaos.disk import mount
from chaos.lab import clocks, network, released
from chaos.lab.privileges import NEEDS_ROOT


class CapabilityMissing(Exception):
    """This machine lacks a feature that a fault needs, such as FUSE. The message gives the reason and the remedy."""


@dataclass(frozen=True, slots=True)
class Capability:
    """A machine feature that some faults need, such as FUSE or network namespaces. `why` is the reason it is
    unavailable, or empty if it is available.
    """

    name: str
    why: str = ""

    @property
    def available(self) -> bool:
        return not self.why


@cache
def detect() -> Mapping[str, Capability]:
    """Test which fault-injection features this machine supports. Return the results by name, in the order in which
    reports list them.
    """
    return MappingProxyType({name: Capability(name, why_not()) for name, why_not in _PROBES.items()})


def why_unavailable(capabilities: Mapping[str, Capability], needs: Iterable[str]) -> str:
    """Return why this machine lacks some of these capabilities, or an empty string. A need for root comes first."""
    missing = [capabilities[name] for name in sorted(needs) if not capabilities[name].available]
    reasons = [f"{capability.name}: {capability.why}" for capability in missing if capability.why != NEEDS_ROOT]
    if len(reasons) < len(missing):
        reasons.insert(0, NEEDS_ROOT)
    return "; ".join(reasons)


def _always() -> str:
    return ""


# Each probe returns the reason its capability is unavailable, or an empty string.
_PROBES: Final[Mapping[str, Callable[[], str]]] = {
    "failpoints": _always,
    "proxy": _always,
    "namespaces": network.why_not,
    "fuse": mount.why_not,
    "clocks": clocks.why_not,
    "releases": released.why_not,
}
