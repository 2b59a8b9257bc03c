"""Figures, tables and sections as Markdown."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from benchmarks.report import Figure, number


def capital(text: str) -> str:
    return text if text.startswith(("qaexchange", "etcd", "vn.py")) else text[:1].upper() + text[1:]


def unit(figure: Figure) -> str:
    return "per s" if figure.unit in ("1/s", "requests/s") else figure.unit


def measured(figure: Figure) -> str:
    """Format a figure with its unit."""
    return f"{number(figure.value)} {unit(figure)}".strip()


def hardware(machine: str) -> str:
    """Turn a run's `2 × AMD EPYC`, which reads like two processors, into `two cores (AMD EPYC)`."""
    count, _, model = machine.partition(" × ")
    cores = {"1": "one core", "2": "two cores"}.get(count, f"{count} cores")
    return f"{cores} ({model})"


def section(title: str, rows: Iterable[Sequence[str]], head: Sequence[str], text: str = "") -> list[str]:
    """Return the paragraphs of a section with one table, or none if the table would be empty."""
    listed = list(rows)
    return [f"## {title}", *filter(None, [text]), table(head, listed)] if listed else []


def table(head: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    lines = [head, ["---"] * len(head), *rows]
    return "\n".join(f"| {' | '.join(cell.replace('|', '/') for cell in line)} |" for line in lines)
