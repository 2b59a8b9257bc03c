"""Runs queries on both databases, and judges the answers."""

import math
import re
from dataclasses import dataclass, field
from decimal import Decimal

import sqlglot
from sqlglot import exp

from storage.queries import sql
from storage.queries.query import BadQuery
from storage.queries.sql_types import CASTS
from tests.storage.queries.comparison.grammar import random_query

REFUSED_SHARE_MAX = 0.05


@dataclass
class Report:
    queries: int = 0
    wrong: list = field(default_factory=list)
    refused: list = field(default_factory=list)
    unused: set = field(default_factory=lambda: {*sql.ALLOWED, *sql.FUNCTIONS, *sql.NAMED, *CASTS})

    def failures(self):
        failures = [*self.wrong, *(f"no answered query used {feature}" for feature in self.unused)]
        if len(self.refused) > REFUSED_SHARE_MAX * self.queries:
            failures += self.refused
        return failures


def compare(databases, seeds):
    report = Report(queries=len(seeds))
    for seed in seeds:
        ours, theirs = random_query(seed)
        try:
            rows = databases.ours(ours).rows()
        except BadQuery as error:
            report.refused.append(f"seed {seed} was refused: {error}\n  {ours}")
            continue
        problem = difference(rows, databases.theirs(theirs), ordered=" LIMIT " in ours)
        if problem:
            report.wrong.append(f"seed {seed} is wrong: {problem}\n  {ours}")
        if report.unused:
            report.unused -= features(ours)
    return report


def features(text):
    nodes = list(sqlglot.parse_one(text, dialect=sql.SqlDialect).walk())
    casts = [node.to.this for node in nodes if isinstance(node, exp.Cast)]
    return {*map(type, nodes), *casts, *re.findall(r"(\w+)\(", text.lower())}


def difference(ours, theirs, *, ordered):
    """Describe the first difference between two lists of rows, or return None."""
    if len(ours) != len(theirs):
        return f"{len(ours)} rows instead of {len(theirs)}"
    unmatched = list(theirs)
    for row in ours:
        candidates = unmatched[:1] if ordered else unmatched
        match = next(
            (other for other in candidates if len(row) == len(other) and all(map(same, row, other, strict=False))), None
        )
        if match is None:
            nearest = max(candidates, key=lambda other: sum(map(same, row, other, strict=False)))
            return f"{row} instead of {nearest}"
        unmatched.remove(match)
    return None


def same(ours, theirs):
    """Compare two values: exactly, unless one is a float."""
    are_numbers = isinstance(ours, int | float | Decimal) and isinstance(theirs, int | float | Decimal)
    if are_numbers and float in (type(ours), type(theirs)):
        return math.isclose(ours, theirs, rel_tol=1e-10, abs_tol=1e-9)
    return ours == theirs
