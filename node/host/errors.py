"""Errors that an operator can fix. The command line prints them as one line, without a traceback.

OperatorError           exit status 1: the operation failed
├── ConfigError         2: `cluster.toml` or the environment is invalid
├── SecretsError        2: secrets are missing, exposed or corrupt, or already exist
├── IdentityError       2: a node directory has no identity, or belongs to another node
├── LifelineError       2: `serve --lifeline` was run without a pipe
└── LocalClusterError   1: a node process failed to start or become ready, or is in the wrong state
"""

from __future__ import annotations

from typing import ClassVar


class OperatorError(Exception):
    """Base class of the errors that an operator can fix. The message states the fault, the value and the remedy."""

    exit_status: ClassVar[int] = 1


class ConfigError(OperatorError):
    """The configuration is invalid. The message names the file or variable, the key, the value and the remedy."""

    exit_status = 2


class SecretsError(OperatorError):
    """Secrets are missing, readable by other users or corrupt, or already exist."""

    exit_status = 2


class IdentityError(OperatorError):
    """A node directory has no identity file, or belongs to another node."""

    exit_status = 2


class LifelineError(OperatorError):
    """Standard input is not a pipe. `serve --lifeline` needs one to detect that its parent process has exited."""

    exit_status = 2


class LocalClusterError(OperatorError):
    """A node process failed to start or become ready, or is in the wrong state for an operation."""
