"""Questions and password prompts, with the terminals that a shell, a script and `nohup` provide."""

import os
import subprocess
import sys

import pytest

from node.cli.credentials import _piped

pytestmark = pytest.mark.skipif(sys.platform == "win32", reason="Windows has no process groups")
ASK = "from node.cli.prompts import can_ask; raise SystemExit(10 + can_ask())"
# Like a shell, it gives the terminal to a command. With `exec`, that is ours; otherwise it is a script that runs ours.
SHELL = """
import os, pty, sys
child, terminal = pty.fork()
if not child:
    os.execv("/bin/sh", ["sh", "-c", *sys.argv[1:]])
raise SystemExit(os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]))
"""


@pytest.mark.integration
@pytest.mark.parametrize(("script", "asks"), [('exec "$0" -c "$1"', True), ('"$0" -c "$1"; exit $?', False)])
def test_a_typed_command_may_ask_and_a_script_may_not(script, asks):
    assert (
        subprocess.run([sys.executable, "-c", SHELL, script, sys.executable, ASK], check=False).returncode == 10 + asks
    )


def test_unreadable_input_is_no_input(monkeypatch):
    with os.fdopen(os.open(os.devnull, os.O_WRONLY), encoding="utf-8") as unreadable:
        monkeypatch.setattr("sys.stdin", unreadable)
        assert _piped() == ""
