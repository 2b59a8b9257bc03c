"""The error raised when a recorded trading day cannot be replayed at all. Differences from the recording are not
errors.
"""

from __future__ import annotations

from node.host.errors import OperatorError


class ReplayError(OperatorError):
    """A recorded trading day could not be replayed. The message gives the cause and the remedy."""
