"""Introspection helpers that list the attributes of object graphs and compare two graphs."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from enum import Enum
from typing import Any

import msgspec
from sortedcontainers import SortedList

from node.exchange.execution.book import Level, Side
from node.exchange.execution.orders import Order
from node.exchange.funds.ledger import LedgerChanges
from node.exchange.levels.rules import Rules

PLAIN = int | str | bytes | bool | None
DIFFERENCES_MAX = 5
NOT_STATE = (LedgerChanges,)  # describes only the latest log entry


def attribute_names(kind: type) -> list[str]:
    """Return the slot names of a class and its bases."""
    if issubclass(kind, msgspec.Struct):
        return list(kind.__struct_fields__)
    if hasattr(kind, "__mypyc_attrs__"):  # a compiled class has no slots
        return [name for name in kind.__mypyc_attrs__ if not name.startswith("__")]
    return [name for base in reversed(kind.__mro__) for name in getattr(base, "__slots__", ())]


def attributes(item: object) -> dict[str, Any]:
    """Return an object's slot and dictionary attributes, omitting unset ones."""
    found = {name: getattr(item, name) for name in attribute_names(type(item)) if hasattr(item, name)}
    return found | getattr(item, "__dict__", {})


def objects(root: object) -> Iterator[object]:
    """Yield every reachable object that is neither a container nor a plain value."""
    seen: set[int] = set()
    pending: list[object] = [root]
    while pending:
        item = pending.pop()
        if isinstance(item, PLAIN | Rules) or id(item) in seen:
            continue
        seen.add(id(item))
        if isinstance(item, dict):
            pending += item.keys()
            pending += item.values()
        elif isinstance(item, list | tuple | deque | SortedList):
            pending.extend(item)  # `+=` would let a SortedList turn `pending` into one
        else:
            yield item
            pending += attributes(item).values()


def flattened(root: object, *, ignored: tuple[type, ...] = ()) -> dict[str, object]:
    """Return the types, values, order and sharing in a graph by path, to compare it with its own later state.

    This stands in for `copy.deepcopy`, which cannot copy compiled objects. Objects of the `ignored` types and caches
    are left out.
    """
    found: dict[str, object] = {}
    paths: dict[int, str] = {}
    pending: deque[tuple[str, Any]] = deque([("", root)])
    while pending:
        path, item = pending.popleft()
        if isinstance(item, PLAIN | Rules):
            found[path] = type(item), item
        elif id(item) in paths:
            found[path] = paths[id(item)]
        elif not isinstance(item, ignored + NOT_STATE):
            if isinstance(item, dict):
                parts = {f"[{key!r}]": value for key, value in item.items()}
            elif isinstance(item, list | tuple | deque | SortedList):
                parts = {f"[{n}]": value for n, value in enumerate(item)}
            else:
                parts = {f".{name}": value for name, value in attributes(item).items()}
                parts.pop({Side: ".owners", Level: ".ahead"}.get(type(item), ""), None)
            if not isinstance(item, tuple | msgspec.Struct):
                paths[id(item)] = path
            found[path] = type(item), list(parts)
            pending += [(path + step, value) for step, value in parts.items()]
    return found


def differences(one: object, two: object, *, ignored: tuple[type, ...] = ()) -> list[str]:
    """Return the differences between two graphs in types, values, container order, attributes and sharing.

    The contents of objects of the `ignored` types are not compared.
    """
    found: list[str] = []
    twins: dict[int, object] = {}
    pending: deque[tuple[str, Any, Any]] = deque([("", one, two)])
    while pending and len(found) < DIFFERENCES_MAX:
        path, a, b = pending.popleft()  # breadth first: the shortest path to each difference
        if type(a) is not type(b) or isinstance(a, Enum):
            found.append(f"{path}: {a!r:.60} ({type(a).__name__}) is {b!r:.60} ({type(b).__name__})")
        elif isinstance(a, ignored + NOT_STATE):
            continue
        elif isinstance(a, PLAIN):
            if a != b:
                found.append(f"{path}: {a!r:.60} is {b!r:.60}")
        elif id(a) in twins:
            if twins[id(a)] is not b:
                found.append(f"{path}: shared with another object")
        elif isinstance(a, dict):
            twins[id(a)] = b
            if list(a) != list(b):
                found.append(f"{path}: keys {list(a)!r:.200} are {list(b)!r:.200}")
            else:
                pending += [(f"{path}[{key!r}]", a[key], b[key]) for key in a]
        elif isinstance(a, list | tuple | deque | SortedList):
            if not isinstance(a, tuple):
                twins[id(a)] = b
            if isinstance(a, deque) and a.maxlen != b.maxlen:
                found.append(f"{path}: bounded by {a.maxlen} is {b.maxlen}")
            if len(a) != len(b):
                found.append(f"{path}: {len(a)} items are {len(b)}")
            else:
                pending += [(f"{path}[{n}]", x, y) for n, (x, y) in enumerate(zip(a, b, strict=True))]
        else:
            if not isinstance(a, msgspec.Struct):
                twins[id(a)] = b
            ours, theirs = attributes(a), attributes(b)
            if isinstance(a, Order) and not a.alive and isinstance(b, Order):
                for links in (ours, theirs):  # unused from now on; settlement may have dropped the position
                    del links["position"], links["side"]
            elif isinstance(a, Side):
                del ours["owners"], theirs["owners"]  # built on demand; the invariants check it
            elif isinstance(a, Level):
                del ours["ahead"], theirs["ahead"]  # a cache
            elif ours.keys() != theirs.keys():
                found.append(f"{path}: attributes differ by {sorted(ours.keys() ^ theirs.keys())}")
            pending += [(f"{path}.{name}", ours[name], theirs[name]) for name in ours if name in theirs]
    return found
