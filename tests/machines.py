"""The layout of docs/deployment.md: four machines and the operator's computer, each with an address, a directory and
a shell. A block of commands names its machines in its first line, such as `# on node-c`.

Shell functions stand in for `scp`, `systemctl` and `journalctl`. Everything runs as one user, so `useradd`, `chown` and
`qaexchange service install` are left out.
"""

import os
import re
import select
import signal
import subprocess
import sys
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

import pytest

from chaos.lab import network
from chaos.lab.network import OUTSIDE, Network
from node.host.config.loader import load_config
from node.host.config.writer import with_table
from node.ops.install import bundle
from tests.markdown_steps import Step, says, steps_in
from tests.raft_timings import RELAXED_TIMINGS

PAGE = Path(__file__).parents[1] / "docs/deployment.md"
NODES = {"node-a": "n1", "node-b": "n2", "node-c": "n3", "node-d": "n4"}
PATIENCE_S = 150.0
PROFILE = r"""
set -eu
shopt -s expand_aliases
mount --bind "$MACHINES/hosts" /etc/hosts
mkdir "$HOME/srv"
mount --bind "$HOME/srv" /srv
scp() { cp -p $(printf '%s\n' "$@" | sed -E "s|^(node-.):|$MACHINES/\1/|"); }
useradd() { :; }
chown() { test "$*" = "-R qaexchange data"; test -d data; }
journalctl() { test "$1 $2" = "-u qaexchange-$NODE"; cat "$MACHINES/$NODE.log"; }
systemctl() {
    if test "$1" = daemon-reload; then return; fi
    if test "$1 $2" = "disable --now"; then set -- stop "$3"; fi
    test "$2" = "qaexchange-$NODE"
    case $1 in
        enable) ;;
        start) eval 'qaexchange serve >> "$MACHINES/$NODE.log" 2>&1 &' ;;
        stop) kill $(jobs -pr) 2> /dev/null || true; wait ;;
        kill) kill -s "$4" $(jobs -pr) 2> /dev/null || true; wait ;;
        restart) systemctl stop "$2"; systemctl start "$2" ;;
        *) false ;;
    esac
}
"""


def deployment_steps():
    """Return the steps of docs/deployment.md after the installation, with each node run as a service."""
    text = PAGE.read_text("utf-8").replace("\nqaexchange serve\n", "\nsystemctl start qaexchange-$NODE\n")
    install, *steps = steps_in(text)
    assert install.commands.startswith("# everywhere")
    return steps


class Machines:
    def __init__(self, root, shells):
        self._root, self._shells = root, shells
        self._story = []
        self._type("")

    def _type(self, password):
        (self._root / "typed").write_text(f"{password}\n")

    def run(self, where, commands, status=0):
        """Run commands in a machine's shell, and return their output. Every password is the administrator's."""
        script, output = self._root / "step", self._root / f"output-{len(self._story)}"
        commands = commands.replace("\nqaexchange service install\n", "\n")
        asks_password = r"(?m)^qaexchange .*(login|user create|--as) .*"
        script.write_text(re.sub(asks_password, r'\g<0> < "$MACHINES/typed"', commands))
        shell = self._shells[where]
        source = f"source '{script}' < /dev/null > '{output}' 2>&1"
        shell.stdin.write(f"{source}{' && true' if status else ''}; echo $?\n".encode())
        ended = shell.stdout.readline() if select.select([shell.stdout], [], [], PATIENCE_S)[0] else b""
        said = output.read_text("utf-8")
        self._story.append(f"{where}$ {commands}\n{said[-3000:]}")
        assert ended == b"%d\n" % status, "\n".join(self._story[-6:])
        return said

    def follow(self, step: Step):
        """Run a block of a page on the machines that it names, and check the output that the page shows."""
        title = step.commands.splitlines()[0].partition(",")[0]
        named = {"# on your computer": [OUTSIDE], "# on each machine": list(NODES)[:3]}
        places = named.get(title) or title.removeprefix("# on ").split(" and ")
        said = "".join(self.run(place, step.commands, step.status) for place in places)
        for line in step.shown:
            assert says(said, line), f"{line!r} is not in what this said:\n$ {step.commands}{said}"
        return said

    def wait(self, text, command="qaexchange status"):
        """Repeat a command on the operator's computer until it prints `text`."""
        self.run(OUTSIDE, f"until {command} | tee ~/seen | grep '{text}'; do cat ~/seen; sleep 0.3; done")

    def prepare(self, timings=RELAXED_TIMINGS):
        """Create and distribute the bundles. Only operational settings differ from the shipped ones."""
        _, init, copies = deployment_steps()[0].commands.split("\n", 2)
        self._type(re.search(r"password: (\S+)", self.run(OUTSIDE, init))[1])
        path = self._root / OUTSIDE / "cluster.toml"
        text = with_table(path.read_text("utf-8"), "raft", timings)
        path.write_text(with_table(text, "market", {"settle_at": ""}), "utf-8")  # the time of day must not matter
        for name in ("n1", "n2", "n3"):
            bundle.write(load_config(path, {}), name)
        self.run(OUTSIDE, copies)

    def deploy(self, timings=RELAXED_TIMINGS):
        """Follow docs/deployment.md up to the first order."""
        self.prepare(timings)
        _, start, trade, *_ = deployment_steps()
        self.follow(start)
        self.wait("leads term.*can lose 1 more")
        assert "Accepted" in self.follow(trade)


def _end(shell):
    with suppress(ProcessLookupError):
        os.killpg(shell.pid, signal.SIGKILL)
    shell.communicate()


@contextmanager
def simulated_machines(root, qaexchange):
    """Yield the machines, on which the executable `qaexchange` is installed."""
    if reason := network.why_not():
        pytest.skip(f"no network namespaces: {reason}")
    path = os.pathsep.join(map(str, (qaexchange.parent, Path(sys.executable).parent, os.environ["PATH"])))
    inherited = {name: value for name, value in os.environ.items() if name.startswith(("PYTHON", "LD_", "AWS_"))}
    with ExitStack() as held:
        wires, shells = held.enter_context(Network(list(NODES))), {}
        (root / "hosts").write_text("".join(f"{wires.host(name)} {name}\n" for name in NODES) + "127.0.0.1 localhost\n")
        for name in (*NODES, OUTSIDE):
            (home := root / name).mkdir()
            own = {"HOME": str(home), "NODE": NODES.get(name, ""), "MACHINES": str(root)}
            with wires.inside(name):
                shells[name] = shell = subprocess.Popen(
                    ["unshare", "--mount", "bash"],
                    cwd=home,
                    env={**inherited, **own, "PATH": path, "QAEXCHANGE_COMPILED": "no"},
                    stdin=subprocess.PIPE,
                    stdout=subprocess.PIPE,
                    bufsize=0,
                    start_new_session=True,
                )
            held.callback(_end, shell)
            shell.stdin.write(PROFILE.encode())
        yield Machines(root, shells)
