"""Appends the public Python names, with their signatures and docstrings, to docs/python.md."""

import inspect
import pkgutil
import re
import textwrap
from collections.abc import Iterable, Iterator
from importlib import import_module
from types import ModuleType
from typing import get_origin

import msgspec
from sphinx.application import Sphinx
from sphinx.util.inspect import signature, stringify_signature

import qaexchange
import qaexchange.admin
import qaexchange.bodies
import qaexchange.live
import qaexchange.models
import qaexchange.strategy
import qaexchange.testing
from qaexchange.calls import Calls
from qaexchange.operation import Operation

PAGE = "docs/python"
CLIENTS = (qaexchange.SyncClient, qaexchange.TrioClient, qaexchange.AsyncClient)
CALLS = {name: call for base in Calls.__mro__ for name, call in vars(base).items() if isinstance(call, Operation)}


def rst(directives: Iterable[str]) -> str:
    return "\n\n".join(["```{eval-rst}", *directives, "```\n"])


def calls() -> Iterator[str]:
    """Describe each REST call. Autodoc would take these descriptors for attributes and omit their signatures."""
    for name, call in CALLS.items():
        if name == call.__name__:
            declared = signature(call._described)
            declared = declared.replace(parameters=list(declared.parameters.values())[1:])
            if call.start is call._described:  # a generator of requests, whose last type argument is its result
                declared = declared.replace(return_annotation=declared.return_annotation.__args__[-1])
            text = textwrap.indent(inspect.getdoc(call) or "", "   ")
            yield f".. py:method:: SyncClient.{name}{stringify_signature(declared)}\n\n{text}"


def describe(name: str, kind: type) -> str:
    if issubclass(kind, msgspec.Struct | dict):  # show the declaration, whose comments explain the fields
        source = textwrap.indent(inspect.getsource(kind), "      ")
        home = f"{kind.__module__}.{kind.__name__}"
        return f".. py:class:: {name}\n   :canonical: {home}\n\n   .. code-block:: python\n\n{source}"
    options = ":show-inheritance:"
    if kind in CLIENTS:
        options = f":inherited-members:\n   :exclude-members: caller, carry_out, {', '.join(CALLS)}"
    return f".. autoclass:: {name}\n   :members:\n   {options}"


def classes(module: ModuleType, names: list[str], described: set[type]) -> Iterator[str]:
    """Describe a module's classes and type aliases. A class that has a description already is only linked."""
    yield f".. py:module:: {module.__name__}"
    links = []
    for name in names:
        value = getattr(module, name)
        if not inspect.isclass(value):
            yield f".. py:type:: {name}\n   :canonical: {value!r}"
        elif value in described:
            links.append(f":py:class:`~{value.__module__}.{value.__name__}`")
        else:
            described.add(value)
            yield describe(name, value)
    if links:
        yield f"Described above: {', '.join(links)}.\n"


def type_names(module: ModuleType, *packages: str) -> list[str]:
    """Return the names of a module's type aliases, and of its classes that are defined in one of the packages."""
    return [
        name
        for name, value in vars(module).items()
        if not name.startswith("_")
        and (get_origin(value) or (inspect.isclass(value) and value.__module__.startswith(packages)))
        and not (inspect.isclass(value) and issubclass(value, type))
    ]


def reference() -> Iterator[str]:
    described: set[type] = set()
    clients = [client.__name__ for client in CLIENTS]
    yield "## `qaexchange`\n"
    yield rst(classes(qaexchange, [*clients, *(name for name in qaexchange.__all__ if name not in clients)], described))
    yield "## Calls\n"
    yield rst(calls())
    for module in (qaexchange.models, qaexchange.admin):
        yield f"## `{module.__name__}`\n"
        yield rst(classes(module, type_names(module, module.__name__, "qaexchange.bodies"), described))
    yield "## `qaexchange.strategy`\n"
    yield rst(classes(qaexchange.strategy, [name for name in qaexchange.strategy.__all__ if name != "run"], described))
    yield "## `qaexchange.live`\n"
    yield rst(classes(qaexchange.live, qaexchange.live.__all__, described))
    yield "## `qaexchange.testing`\n"
    yield rst(classes(qaexchange.testing, qaexchange.testing.__all__, described))
    yield "## `qaexchange.bodies`\n"
    for found in pkgutil.walk_packages(qaexchange.bodies.__path__, "qaexchange.bodies."):
        module = import_module(found.name)
        if names := type_names(module, found.name):
            yield f"### `{found.name}`\n"
            yield rst(classes(module, names, described))


def add_reference(app: Sphinx, page: str, source: list[str]) -> None:
    if page == PAGE:
        source[0] = "\n".join([source[0], *reference()])


def mark_examples(app: Sphinx, what: str, name: str, value: object, options: object, lines: list[str]) -> None:
    """Show the examples in a docstring as code. Each is a paragraph that begins with a `with` statement."""
    lines[:] = re.sub(
        r"(?m)^ *(async )?with .+:\n(.+\n)+",
        lambda example: f".. code-block:: python\n\n{textwrap.indent(example[0], '    ')}",
        "\n".join(lines),
    ).split("\n")


def setup(app: Sphinx) -> None:
    app.connect("source-read", add_reference)
    app.connect("autodoc-process-docstring", mark_examples)
    app.connect("env-get-outdated", lambda *_: [PAGE])  # Sphinx does not know which source files the calls come from
