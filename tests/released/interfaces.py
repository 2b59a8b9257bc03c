"""Records and checks what `signatures` does not: generated constructors, the order of arguments, enum
members and attributes.

python -m tests.released.interfaces CHECKOUT > FILE

Each line has a kind, `module:name` and a list of names:

* `call`: the parameters in order. `=` marks a default, and keyword-only ones follow `*`.
* `read`: attributes or enum members.
* `dataclass`: no names; the functions of `dataclasses` accept the class.
"""

from __future__ import annotations

import ast
import dataclasses
import enum
import inspect
import sys
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from typing import Any

from tests.released import signatures
from tests.released.documented import Manual
from tests.released.names import is_ours, public_objects, resolve


def parameters(function: Any) -> list[inspect.Parameter]:
    found = inspect.signature(function).parameters.values()
    return [one for one in found if one.name not in ("self", "cls")]


def is_positional(parameter: inspect.Parameter) -> bool:
    return parameter.kind in (parameter.POSITIONAL_ONLY, parameter.POSITIONAL_OR_KEYWORD)


@cache
def assigned(module: str) -> dict[str, set[str]]:
    """Return the attributes that the methods of each of a module's classes assign to `self`."""
    source = Path(sys.modules[module.partition(".")[0]].__file__).parents[1].joinpath(*module.split("."))
    files = [file for file in (source.with_suffix(".py"), source / "__init__.py") if file.exists()]
    return {
        kind.name: {
            node.attr
            for node in ast.walk(kind)
            if isinstance(node, ast.Attribute) and isinstance(node.ctx, ast.Store) and ast.unparse(node.value) == "self"
        }
        for file in files
        for kind in ast.parse(file.read_bytes()).body
        if isinstance(kind, ast.ClassDef)
    }


def attributes(kind: type) -> list[str]:
    """Return a class's public data attributes."""
    if issubclass(kind, enum.Enum):
        return list(kind.__members__)
    found: set[str] = set()
    for base in filter(is_ours, kind.__mro__):
        found.update(assigned(base.__module__).get(base.__name__, ()))
        for fields in ("_fields",) if issubclass(base, tuple) else ("__struct_fields__", "__dataclass_fields__"):
            found.update(getattr(base, fields, ()))
        found.update(name for name, one in vars(base).items() if isinstance(one, property))
    return sorted(name for name in found if not name.startswith("_"))


def _call(where: str, function: Any, least: int) -> Iterator[str]:
    """Yield the line of a function that has at least `least` parameters."""
    try:
        found = [one for one in parameters(function) if one.kind not in (one.VAR_POSITIONAL, one.VAR_KEYWORD)]
    except TypeError, ValueError:  # a class without a signature of its own, such as an exception
        return
    words = [one.name + "=" * (one.default is not one.empty) for one in found]
    positional = sum(map(is_positional, found))
    if positional < len(words):
        words.insert(positional, "*")
    if len(found) >= least:
        yield " ".join(["call", where, *words])


def _class(where: str, kind: type, manual: Manual) -> Iterator[str]:
    is_abstract = issubclass(kind, enum.Enum) or getattr(kind, "_is_protocol", False)
    if not is_abstract and manual.shows_constructor(kind):
        yield from _call(where, kind, 0)
    if dataclasses.is_dataclass(kind):
        yield f"dataclass {where}"
    if names := [name for name in attributes(kind) if manual.shows_member(kind, name)]:
        yield " ".join(["read", where, *names])


def record(checkout: Path) -> Iterator[str]:
    """Yield the lines of the documented classes and functions."""
    manual = Manual(checkout)
    for where, value in public_objects(checkout).items():
        if inspect.isclass(value):
            yield from _class(where, value, manual)
    for where, function in signatures.functions(checkout):
        yield from _call(where, function, 2)  # `signatures` has the parameter of a function with only one


def call_problems(function: Any, words: list[str]) -> Iterator[str]:
    """Yield the reasons why a call with the recorded parameters would fail, or pass a value to another parameter."""
    old = [word.rstrip("=") for word in words]
    optional = {word.rstrip("=") for word in words if word.endswith("=")}
    now = parameters(function)
    kinds = {one.kind for one in now}
    named = {one.name: one for one in now if one.kind not in (one.VAR_POSITIONAL, one.VAR_KEYWORD)}
    if inspect.Parameter.VAR_KEYWORD not in kinds:
        yield from (f"does not take {one}" for one in old if one != "*" and one not in named)
    required = [one.name for one in named.values() if one.default is one.empty]
    yield from (f"requires {one}" for one in required if one not in old or one in optional)
    positional, order = old[: [*old, "*"].index("*")], [one.name for one in now if is_positional(one)]
    takes_any = inspect.Parameter.VAR_POSITIONAL in kinds
    if not takes_any and positional != order[: len(positional)]:
        yield "has another order of parameters"


def problems(lines: list[str]) -> Iterator[str]:
    """Yield each recorded use that no longer works."""
    for line in lines:
        word, where, *names = line.split()
        value = resolve(where)
        if value is None:
            continue  # `names` or `signatures` reports it
        if word == "call":
            yield from (f"{where} {problem}" for problem in call_problems(value, names))
        elif word == "dataclass":
            if not dataclasses.is_dataclass(value):
                yield f"{where} is no dataclass"
        else:
            now = {*attributes(value), *dir(value)}
            yield from (f"{where}.{name}" for name in names if name not in now)


if __name__ == "__main__":
    print("\n".join(record(Path(sys.argv[1]))))
