"""The credentials for a bucket: from `s3.json`, else from the environment, else from an AWS role."""

from __future__ import annotations

import os
import threading
from collections.abc import Mapping
from pathlib import Path
from typing import Final, NamedTuple

import msgspec
from botocore.exceptions import BotoCoreError, ClientError
from botocore.session import Session

from node.host.errors import SecretsError
from node.host.runtime.text_files import text_of
from node.host.security import private_files

KEYS_FILE: Final = "s3.json"  # in the secrets directory
_VARIABLES: Final = ("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN")
_ADVICE: Final = (
    'write {"access_key_id": …, "secret_access_key": …} there with mode 0600, '
    "or set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY"
)


class Keys(NamedTuple):
    """S3 credentials. Their repr never shows the secret."""

    access_key_id: str
    secret_access_key: str
    session_token: str = ""

    def __repr__(self) -> str:
        return f"Keys({self.access_key_id!r})"


class _KeysFile(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    access_key_id: str
    secret_access_key: str
    session_token: str = ""


class KeySource:
    """Supplies the keys for each request, so that a replaced file or a role's renewed keys apply at once."""

    def __init__(self, secrets_dir: Path, region: str) -> None:
        self._path = secrets_dir / KEYS_FILE
        self._region = region
        self._lock = threading.Lock()
        self._session: Session | None = None

    def current(self) -> Keys:
        """Return the keys. Raises SecretsError if configured keys are unusable, and does not try a role then."""
        if _may_exist(self._path):
            return _read(self._path)
        variables = {name: os.environ.get(name, "") for name in _VARIABLES}
        if any(variables.values()):
            return _valid_keys("the environment", variables)
        with self._lock:
            return self._keys_of_role()

    def _keys_of_role(self) -> Keys:
        """Ask botocore for the role of the pod, the container or the instance. It caches and renews the keys."""
        try:
            if self._session is None:
                self._session = new_session()
                self._session.set_config_variable("region", self._region)
            role = self._session.get_credentials()
            keys = role and role.get_frozen_credentials()
        except (BotoCoreError, ClientError, OSError, RuntimeError, ValueError) as error:
            raise SecretsError(f"cannot get the keys of the AWS role: {error}") from None
        if not keys:
            raise SecretsError(f"{self._path}: missing, and no AWS role was found; {_ADVICE}")
        return Keys(keys.access_key, keys.secret_key, keys.token or "")


def new_session() -> Session:
    """Return a botocore session that ignores `~/.aws`, so that a person's profile does not change a node's backups."""
    no_file = (None, None, os.devnull, None)
    return Session({"profile": (None, None, None, None), "config_file": no_file, "credentials_file": no_file})


def _may_exist(path: Path) -> bool:
    """Return True also for a broken link, and in a directory that cannot be read."""
    try:
        path.lstat()
    except OSError as error:
        return not isinstance(error, FileNotFoundError)
    return True


def _read(path: Path) -> Keys:
    data = private_files.read(path, _ADVICE)
    try:
        text = text_of(data)
    except ValueError as error:
        raise SecretsError(f"{path}: {error}") from None
    try:
        content = msgspec.json.decode(text, type=_KeysFile)
    except msgspec.MsgspecError:  # its text can quote the file
        expected = "a JSON object with the strings access_key_id, secret_access_key and, optionally, session_token"
        raise SecretsError(f"{path}: must be {expected}; {_ADVICE}") from None
    return _valid_keys(str(path), msgspec.structs.asdict(content))


def _valid_keys(source: str, values: Mapping[str, str]) -> Keys:
    """Strip whitespace from S3 credentials and reject any that are invalid in an HTTP header. Errors never show a
    key.
    """
    keys = Keys(*(value.strip() for value in values.values()))
    for name, field, value in zip(values, Keys._fields, keys, strict=True):
        if not value and field != "session_token":
            raise SecretsError(f"{source}: {name} is empty")
        for position, character in enumerate(value, 1):
            if not " " <= character <= "~":
                raise SecretsError(
                    f"{source}: {name} must be printable ASCII, and character {position} is not; copy the value again"
                )
    return keys
