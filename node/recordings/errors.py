"""The error for a file of market data that cannot be used."""

from __future__ import annotations

from node.host.errors import OperatorError

QUOTED_MAX = 40  # characters of a cell that an error shows


class RecordingError(OperatorError):
    """A market data file cannot be read as ticks or bars. The message gives the location, the problem and the
    remedy.
    """

    def __init__(self, problem: str, file: str = "", line: int = 0, column: str = "") -> None:
        """Build the message from the problem and its location. `line` counts from 1, and is the row number in a Parquet
        file. `column` is a label such as `3 (volume)`.
        """
        place = [file, f"line {line}" if line else "", f"column {column}" if column else ""]
        super().__init__(f"{', '.join(filter(None, place))}: {problem}" if file else problem)
        self.problem, self.file, self.line, self.column = problem, file, line, column


def quoted(cell: object) -> str:
    """Return a cell's text for an error message, shortened if necessary."""
    text = str(cell)
    return repr(text if len(text) <= QUOTED_MAX else f"{text[:QUOTED_MAX]}…")
