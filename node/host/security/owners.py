"""Keeps a node's files usable by the service's user when an operator runs a command as root."""

from __future__ import annotations

import os
import shlex
import sys
from contextlib import suppress
from pathlib import Path


def match_directory(path: Path) -> None:
    """If root has just created `path`, give it and its contents to the owner of the directory that holds it."""
    give_to(path.parent.stat(), path)


if sys.platform == "win32":

    def give_to(owner: os.stat_result, path: Path) -> None:
        """Do nothing: files inherit their directory's access rights."""

    def access_advice(path: Path, directory: Path | None) -> str:
        return "give your account access to it"

else:

    def give_to(owner: os.stat_result, path: Path) -> None:
        """If this process and `path` belong to root, give `path` and its contents to the user and group in `owner`."""
        if os.geteuid() != 0 or path.lstat().st_uid != 0 or owner.st_uid == 0:
            return
        with suppress(PermissionError):  # a file system without owners, or a container without that right
            # Follow no link, and give each directory away after its contents, so that its owner cannot swap them.
            for _, directories, files, parent in os.fwalk(path, topdown=False):
                for name in (*directories, *files):
                    os.chown(name, owner.st_uid, owner.st_gid, dir_fd=parent, follow_symlinks=False)
            os.chown(path, owner.st_uid, owner.st_gid, follow_symlinks=False)

    def access_advice(path: Path, directory: Path | None) -> str:
        """Say how this user gets access to a private file. `directory` holds it, and only the node's files."""
        with suppress(OSError):
            if path.stat().st_uid == os.geteuid():
                return f"run `chmod 600 {shlex.quote(str(path))}`"
        user = user_name(os.geteuid())
        command = ["chown", user, str(path)] if directory is None else ["chown", "-R", user, str(directory)]
        return f"if the node runs as {user}, run `{shlex.join(command)}` as root"

    def user_name(user: int) -> str:
        """Return the name of a user id, or else the number."""
        import pwd  # backtests import this module, and need no module of Unix

        try:
            return pwd.getpwuid(user).pw_name
        except KeyError:
            return str(user)
