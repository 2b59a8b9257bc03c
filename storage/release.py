"""Which release of qaexchange this is. The build reads it from here: everything else may look at this package."""

from __future__ import annotations

from typing import Final

RELEASE: Final = "0.9.0"
