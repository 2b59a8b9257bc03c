"""Measures which statements of the compiled modules run as native code.

    python -m tests.node.host.native.line_coverage build FOLDER
    QAEXCHANGE_COMPILED=FOLDER/build python -m pytest -p tests.compiled …
    python -m tests.node.host.native.line_coverage report FOLDER

Compiled code checks a type only when its line runs, and coverage.py cannot trace it. `build` therefore compiles a copy
of the sources in which each simple statement of a function first sets its byte in a shared file. That also counts what
ran in a node that was killed. `report` lists the statements that never ran, and fails below `REQUIRED`.

The compiler inlines Final constants, so tests could not lower a limit to reach the code behind it. In this build, the
constants in `PATCHED` are ordinary variables of the same type.
"""

from __future__ import annotations

import ast
import re
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from node.host.native import loader
from node.host.native.build import compile_into

REQUIRED = 0.98
FUTURE = b"from __future__ import annotations"

PATCHED = (
    "BLOCK_RESULTS", "BOOK_SIDE", "EVICTION_BATCH", "FINISHED_ORDERS_MAX", "FINISHED_ORDERS_PER_ACCOUNT_MAX",
    "FINISHED_ORDERS_STAY_NS", "IN_FLIGHT_MAX", "LIVE_ORDERS", "ORDERS_MAX", "PROTECTED_KEYS", "REPLIES_WAITING_MAX",
    "REQUEST_IDS",
    "REQUESTS_KEPT", "REQUESTS_MAX", "REQUESTS_OF_ALL_KEPT", "SESSIONS_MAX", "SPARED_NS", "STALE_S", "STEP", "WINDOW",
)  # fmt: skip
_FINAL = re.compile(rf"^({'|'.join(PATCHED)}): Final =".encode(), re.MULTILINE)


class Statement(NamedTuple):
    file: str
    line: int
    column: int  # in bytes


def statements() -> list[Statement]:
    files = map(loader.source_of, loader.ALL_MODULES)
    return [one for file in files for one in _simple_statements(file, ast.parse(loader.locate(file).read_bytes()))]


def _simple_statements(file: str, node: ast.AST, in_function: bool = False) -> Iterator[Statement]:
    for child in ast.iter_child_nodes(node):
        if hasattr(child, "body") or isinstance(child, ast.Match):
            is_function = isinstance(child, ast.FunctionDef | ast.AsyncFunctionDef)
            yield from _simple_statements(file, child, in_function or is_function)
        elif in_function and isinstance(child, ast.stmt) and not _does_nothing(child):
            yield Statement(file, child.lineno, child.col_offset)


def _does_nothing(statement: ast.stmt) -> bool:
    """Return True for a docstring or `...`."""
    return isinstance(statement, ast.Expr) and isinstance(statement.value, ast.Constant)


def _instrument(source: Path) -> None:
    """Add the counters without adding lines, so that tracebacks keep their line numbers."""
    files: dict[str, list[bytes]] = {}
    for number, (file, line, column) in enumerate(statements()):
        lines = files.setdefault(file, (source / file).read_bytes().split(b"\n"))
        lines[line - 1] = lines[line - 1][:column] + b"HITS[%d] = 1; " % number + lines[line - 1][column:]
    for file, lines in files.items():
        lines[_first_import_end(lines) - 1] += b"; from tests.node.host.native.hits import HITS"
        (source / file).write_bytes(_FINAL.sub(rb"\1 =", b"\n".join(lines)))


def _first_import_end(lines: list[bytes]) -> int:
    """Return the last line of the future import, or else of the docstring. Another import may follow on that line."""
    if FUTURE in lines:
        return lines.index(FUTURE) + 1
    return ast.parse(b"\n".join(lines)).body[0].end_lineno


def build(folder: Path) -> int:
    (compile_into(folder, optimised=False, edit=_instrument) / "hits").write_bytes(bytes(len(statements())))
    return 0


def report(folder: Path) -> int:
    hits = (folder / "build" / "hits").read_bytes()
    for (file, line, _), hit in zip(statements(), hits, strict=True):
        if not hit:
            print(f"{file}:{line}: {loader.locate(file).read_text('utf-8').splitlines()[line - 1].strip()}")
    share = sum(hits) / len(hits)
    print(f"{sum(hits):,} of {len(hits):,} compiled statements ran ({share:.1%}); {REQUIRED:.0%} are required")
    return int(share < REQUIRED)


if __name__ == "__main__":
    sys.exit({"build": build, "report": report}[sys.argv[1]](Path(sys.argv[2]).resolve()))
