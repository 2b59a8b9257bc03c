"""Figures, tables and sections as Markdown."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from benchmarks.report import Figure, number


def capital(text: str) -> str:
    return text if text.startswith(("qaexchange", "etcd", "vn.py")) else text[:1].upper() + text[1:]


def amount(figure: Figure) -> str:
    """Format a figure with its unit."""
    unit = "per s" if figure.unit in ("1/s", "requests/s") else figure.unit
    return f"{number(figure.value)} {unit}".strip()


def measured(figure: Figure) -> str:
    """Format a figure with its unit, and with its goal if it misses that by more than the noise."""
    if figure.gate is None or not figure.misses_goal or figure.misses_within_noise:
        return amount(figure)
    return f"{amount(figure)} (**misses** the goal of {number(figure.gate)})"


def section(title: str, rows: Iterable[Sequence[str]], head: Sequence[str], text: str = "") -> list[str]:
    """Return the paragraphs of a section with one table, or none if the table would be empty."""
    listed = list(rows)
    return [f"## {title}", *filter(None, [text]), table(head, listed)] if listed else []


def table(head: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    lines = [head, ["---"] * len(head), *rows]
    return "\n".join(f"| {' | '.join(cell.replace('|', '/') for cell in line)} |" for line in lines)
