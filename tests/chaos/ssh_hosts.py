"""Three hosts, each with a node and a real sshd, in network namespaces that have no route out.

The namespaces have no names, so the kernel removes them with their last process. No host runs systemd: `systemctl` is
a stand-in that knows `kill` and `start`, and restarts a node as the shipped unit does. `sudo` only runs its arguments.
"""

import os
import shlex
import shutil
import subprocess
import sys
from contextlib import ExitStack, contextmanager
from pathlib import Path

import msgspec
import trio

from chaos.lab.harness import trading_terms
from chaos.lab.network import OUTSIDE, Network
from chaos.lab.node_control import CONTROL_VARIABLE, NodeControl
from node.host.status.cluster_status import StatusPoller
from node.ops.local.cluster import LocalCluster

NAMES = ("n1", "n2", "n3")
SSHD = shutil.which("sshd", path=os.pathsep.join([str(Path(sys.executable).parent), "/usr/sbin"]))
RAFT = {"heartbeat_ms": 100, "election_min_ms": 1500, "election_max_ms": 3000, "submit_timeout_ms": 7500}

# The first process of a host. Its mounts are private, and its end kills all the others.
BOOT = """
mount -t tmpfs tmpfs /run
mkdir /run/sshd
mount --bind passwd /etc/passwd
"$SSHD" -D -e -f sshd_config &
while :; do
    setsid "$@" &
    echo $! > "qaexchange-$NAME.pid"
    status=0
    wait $! || status=$?
    kill -s KILL -- "-$!" || true
    case $status in 0 | 2 | 70) wait ;; esac
    sleep 2
done
"""
SYSTEMCTL = """#!/bin/sh -eu
for unit; do :; done
pid=$(cat "$HOME/$unit.pid")
case "$*" in
    "kill --kill-who=main -s KILL $unit") kill -s KILL "$pid" ;;
    "kill -s STOP $unit" | "kill -s CONT $unit") kill -s "$3" -- "-$pid" ;;
    "start $unit") until kill -0 "$(cat "$HOME/$unit.pid")"; do sleep 1; done ;;
    *) echo "the stand-in does not know: systemctl $*" >&2; exit 1 ;;
esac
"""


def write_program(path, text):
    path.parent.mkdir(exist_ok=True)
    path.write_text(text)
    path.chmod(0o755)


def new_key(path):
    subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", path], check=True)
    return path.with_suffix(".pub").read_text()


class Hosts:
    def __init__(self, directory, network):
        self.directory = directory
        self.network = network
        nodes = [
            {"name": name, "raft": f"{network.host(name)}:7101", "api": f"{network.host(name)}:8101"} for name in NAMES
        ]
        self.cluster = LocalCluster.temporary(
            directory / "cluster",
            nodes,
            **trading_terms(),
            raft=RAFT,
            tls={"clients": "tls"},
            api={"open_registration": False},
            accounts={"self_service_funding": False},
        )
        self.public_key = new_key(directory / "key")
        (directory / "ssh_config").write_text(
            f"User root\nIdentityFile {directory}/key\nIdentitiesOnly yes\nIdentityAgent none\nBatchMode yes\n"
            f"UserKnownHostsFile {directory}/known_hosts\nStrictHostKeyChecking yes\n"
        )
        ssh = shlex.join([shutil.which("ssh"), "-F", str(directory / "ssh_config")])
        write_program(directory / "bin/ssh", f'#!/bin/sh\nexec {ssh} "$@"\n')

    def boot(self, name, bug):
        home, address = self.directory / name, self.network.host(name)
        home.mkdir()
        with (self.directory / "known_hosts").open("a") as known:
            known.write(f"{address} {new_key(home / 'host_key')}")
        (home / "authorized_keys").write_text(self.public_key)
        (home / "passwd").write_text(f"root:*:0:0::{home}:/bin/sh\nsshd:*:65534:65534::/run/sshd:/bin/false\n")
        (home / "sshd_config").write_text(
            f"ListenAddress {address}\nHostKey {home}/host_key\nAuthorizedKeysFile {home}/authorized_keys\n"
            f"AuthenticationMethods publickey\nStrictModes no\nPidFile none\nDisableForwarding yes\n"
            f"SetEnv PATH={home}/bin:/usr/sbin:/usr/bin:/sbin:/bin\n"
        )
        write_program(home / "bin/systemctl", SYSTEMCTL)
        write_program(home / "bin/sudo", '#!/bin/sh\nexec "$@"\n')
        node = [sys.executable, "-m", "chaos.node", "serve", "--node", name, "--config", self.cluster.config.path]
        environ = {"SSHD": SSHD, "NAME": name, CONTROL_VARIABLE: msgspec.json.encode(NodeControl(bug=bug)).decode()}
        unshare = ["unshare", "--mount", "--pid", "--mount-proc", "--kill-child"]
        with self.network.inside(name), (home / "output").open("w") as output:
            return subprocess.Popen(
                [*unshare, "sh", "-ec", BOOT, "boot", *node],
                cwd=home,
                env=os.environ | environ,
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
            )

    async def wait_until_whole(self):
        with self.network.beside(OUTSIDE), trio.fail_after(120):
            async with StatusPoller(self.cluster.config) as poller:
                while not (await poller.look()).is_whole:  # noqa: ASYNC110
                    await trio.sleep(0.5)

    def attach(self, file):
        """Run `chaos attach` on a fourth host, which has none of the nodes' files."""
        config = self.cluster.config
        (self.directory / "client/secrets/tls").mkdir(parents=True)
        shutil.copy(config.tls_dir / "ca.pem", self.directory / "client/secrets/tls")
        environ = {
            "PATH": os.pathsep.join([str(self.directory / "bin"), *os.get_exec_path()]),
            "QAEXCHANGE_DATA_DIR": str(self.directory / "client"),
        }
        options = ["--config", config.path, "--as", "admin", "--confirm", config.id, "--report", self.directory / "run"]
        with self.network.inside(OUTSIDE):
            return subprocess.run(
                [sys.executable, "-m", "node", "chaos", "attach", file, *options],
                input=f"{self.cluster.administrator_password}\n",
                env=os.environ | environ,
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
                text=True,
            )

    def firewall(self, name):
        with self.network.inside(name):
            return subprocess.run(["nft", "list", "ruleset"], check=True, capture_output=True, text=True).stdout


@contextmanager
def running_hosts(directory, bug=""):
    with Network(NAMES) as network, ExitStack() as processes:
        hosts = Hosts(directory, network)
        for name in NAMES:
            process = processes.enter_context(hosts.boot(name, bug))
            processes.callback(process.kill)
        trio.run(hosts.wait_until_whole)
        yield hosts
