"""Tables that adapt to narrow terminals: they drop optional columns, then print each row as a block of fields.

    Columns(["order id", "price", "average price"], [["O0000000042", "69,990", "69,850"], …], right=(1, 2))

Headings and sentences may wrap. Numbers and identifiers are never wrapped or cut.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from typing import Final

from rich.cells import cell_len
from rich.console import Console, ConsoleOptions, RenderResult
from rich.text import Text

from node.host.runtime.plain_text import plain

GAP: Final = 2  # spaces between columns
CARD_GAP: Final = 3  # spaces between a value and the next title on a card
PROSE_MIN: Final = 20  # minimum width of a column that wraps
_HEAD: Final = "bold"
_DIM: Final = "dim"

Cell = str | Text


class Columns:
    """A table that the `rich` library renders to fit the terminal's width."""

    def __init__(
        self,
        titles: Sequence[str],
        rows: Iterable[Sequence[Cell]],
        *,
        right: Collection[int] = (),
        spare: Mapping[int, int] | None = None,
        styles: Sequence[str] = (),
    ) -> None:
        """Create a table. `spare` maps each optional column to a rank; narrow terminals drop the highest rank first.

        `styles` has one style per row. A row with fewer cells than titles is printed as a plain line.
        """
        self._titles = titles
        self._spare = spare or {}
        self._rows = [[_text(cell) for cell in row] for row in rows]
        self._right = right
        self._styles = styles
        full = [row for row in self._rows if len(row) == len(titles)]
        self._widest = [max((_widest_line(row[at].plain) for row in full), default=0) for at in range(len(titles))]
        self._words = [max((_longest_word(row[at].plain) for row in full), default=0) for at in range(len(titles))]

    def __rich_console__(self, console: Console, options: ConsoleOptions) -> RenderResult:
        chosen = self._choose(options.max_width)
        if chosen is None:
            yield from self._cards(console, options.max_width)
            return
        widths = self._widths(chosen, options.max_width)
        titles = [Text(self._titles[at], _HEAD) for at in chosen]
        heads = [list(title.wrap(console, width)) for title, width in zip(titles, widths, strict=True)]
        height = max(map(len, heads))
        heads = [[Text()] * (height - len(head)) + head for head in heads]
        gaps, right = [GAP] * len(chosen), [index for index, at in enumerate(chosen) if at in self._right]
        yield from _lines(heads, widths, gaps, right)
        yield Text(("-" if options.ascii_only else "─") * (sum(widths) + GAP * (len(widths) - 1)))
        for number, row in enumerate(self._rows):
            style = self._styles[number] if self._styles else ""
            if len(row) < len(self._titles):
                yield Text("  ", style).join(row)
                continue
            cells = [list(row[at].wrap(console, width)) for at, width in zip(chosen, widths, strict=True)]
            yield from _lines(cells, widths, gaps, right, style)

    def _choose(self, room: int) -> list[int] | None:
        """Return the indexes of the table columns to show in a terminal that is `room` characters wide.

        Optional columns are included only if they fit. Return None if even the required columns do not fit.
        """
        chosen = set(range(len(self._titles))) - self._spare.keys()
        if self._least(chosen) > room:
            return None
        for at in sorted(self._spare, key=lambda at: (self._spare[at], at)):
            if self._least(chosen | {at}) <= room:
                chosen.add(at)
        return sorted(chosen)

    def _least(self, chosen: Collection[int]) -> int:
        return sum(map(self._narrow, chosen)) + GAP * (len(chosen) - 1)

    def _narrow(self, at: int) -> int:
        """Return a column's minimum width, with its heading and any sentences wrapped at word boundaries."""
        values = self._widest[at] if self._words[at] == self._widest[at] else max(self._words[at], PROSE_MIN)
        return max(_longest_word(self._titles[at]), min(values, self._widest[at]))

    def _widths(self, chosen: Sequence[int], room: int) -> list[int]:
        """Return the column widths, giving leftover space first to wrapped values and then to wrapped headings."""
        left = room - self._least(chosen)
        widths = list(map(self._narrow, chosen))
        for wanted in (self._widest, list(map(cell_len, self._titles))):
            for index, at in enumerate(chosen):
                more = max(0, min(left, wanted[at] - widths[index]))
                left -= more
                widths[index] += more
        return widths

    def _cards(self, console: Console, room: int) -> Iterator[Text]:
        """Render each row as a block of "title value" pairs, for terminals that are too narrow for the table."""
        count = len(self._titles)
        sizes = [cell_len(title) for title in self._titles]

        def width(per_line: int) -> int:
            return (
                sum(_grid(sizes, per_line)) + sum(_grid(self._widest, per_line)) + (CARD_GAP + 1) * per_line - CARD_GAP
            )

        per_line = next((number for number in range(count, 1, -1) if width(number) <= room), 1)
        names, values = _grid(sizes, per_line), _grid(self._widest, per_line)
        values[-1] = min(values[-1], max(room - names[-1] - 1, PROSE_MIN)) if per_line == 1 else values[-1]
        for number, row in enumerate(self._rows):
            style = self._styles[number] if self._styles else ""
            if number:
                yield Text()
            if len(row) < count:
                yield Text("  ", style).join(row)
                continue
            for first in range(0, count, per_line):
                titles = self._titles[first : first + per_line]
                cells: list[list[Text]] = []
                widths: list[int] = []
                for title, cell, name, value in zip(titles, row[first:], names, values, strict=False):
                    cells += [[Text(title, _DIM)], list(cell.wrap(console, value))]
                    widths += [name, value]
                yield from _lines(cells, widths, [1, CARD_GAP] * len(titles), style=style)


class Sheet:
    """A single record, rendered as one title and value per line. Long values wrap."""

    def __init__(self, lines: Sequence[tuple[str, Cell]]) -> None:
        self._lines = [(title, _text(cell)) for title, cell in lines]

    def __rich_console__(self, console: Console, options: ConsoleOptions) -> RenderResult:
        names = max((cell_len(title) for title, _ in self._lines), default=0)
        room = max(options.max_width - names - GAP, PROSE_MIN)
        for title, text in self._lines:
            yield from _lines([[Text(title, _DIM)], list(text.wrap(console, room))], [names, room], [GAP, 0])


def _lines(
    cells: Sequence[Sequence[Text]],
    widths: Sequence[int],
    gaps: Sequence[int],
    right: Collection[int] = (),
    style: str = "",
) -> Iterator[Text]:
    """Lay out multi-line cells side by side. `right` lists the right-aligned cells."""
    for number in range(max(map(len, cells))):
        line = Text(style=style, no_wrap=True)
        for at, (cell, width, gap) in enumerate(zip(cells, widths, gaps, strict=True)):
            part = cell[number].copy() if number < len(cell) else Text()
            part.rstrip()
            missing = " " * (width - cell_len(part.plain))
            line.append(missing if at in right else "").append_text(part)
            line.append(("" if at in right else missing) + " " * gap)
        line.rstrip()
        yield line


def _grid(sizes: Sequence[int], per_line: int) -> list[int]:
    """Return the column widths of a grid with `per_line` columns, filled row by row with cells `sizes` wide."""
    return [max(sizes[column::per_line]) for column in range(per_line)]


def _text(cell: Cell) -> Text:
    return cell if isinstance(cell, Text) else Text(plain(cell))


def _widest_line(text: str) -> int:
    return max(map(cell_len, text.split("\n")))


def _longest_word(text: str) -> int:
    return max(map(cell_len, text.split()), default=0)
