"""The error that the CTP commands report to the user."""


class SetupError(Exception):
    """A CTP version, library or header cannot be used. The message states the fault and the remedy."""
