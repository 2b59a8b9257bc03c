"""The progress of a change of terms or of settlement prices that spans several commands (`term_changes`)."""

from __future__ import annotations

from typing import Final

# The stages, in their order. Each visits the holders of every instrument. A change of terms has only the second.
RESETTLING: Final = 0
FOLLOWING: Final = 1
RECORDING_DEBTS: Final = 2


class RunningChange:
    """A change whose new terms or prices are set, but have not reached every account yet."""

    __slots__ = ("by", "holder", "instruments", "outcomes", "place", "profit_units", "reason", "stage", "trading_day")

    def __init__(self, by: str) -> None:
        self.by = by  # the user who requested it
        self.instruments: dict[str, int] = {}  # id -> the settlement price that is being corrected, or else 0
        self.stage = FOLLOWING
        self.place = 0  # the number of instruments that this stage has finished
        self.holder = 0  # the number of holders of the next one that it has finished
        # Only for a correction of settlement prices:
        self.trading_day = 0
        self.reason = ""
        self.outcomes: dict[str, int] = {}  # account id -> `StatementCorrected.liquidation`
        self.profit_units = 0  # of those accounts
