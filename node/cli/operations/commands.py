"""Options and help of the top-level commands that set up, run and inspect a cluster.

Each command imports its module only when it runs.
"""

from __future__ import annotations

from pathlib import Path
from typing import Annotated, Literal

import typer

from node.cli import STATUS_TIMEOUT_S
from node.cli.options import FIRST_STEPS, OPERATION, AsOption, ConfigOption
lazy from node.cli.operations import check as check_command
lazy from node.cli.operations import compile as compile_command
lazy from node.cli.operations import completion as completion_command
lazy from node.cli.operations import doctor as doctor_command
lazy from node.cli.operations import init as init_command
lazy from node.cli.operations import machines, up_play
lazy from node.cli.operations import members as member_commands
lazy from node.cli.operations import reset_admin_password as reset_admin_password_command
lazy from node.cli.operations import rotate_keys as rotate_keys_command
lazy from node.cli.operations import serve as serve_command
lazy from node.cli.operations import status as status_command
lazy from node.cli.operations import transfer as transfer_command
lazy from node.cli.operations import up as up_command
lazy from node.cli.operations import upgrade as upgrade_command
lazy from node.cli.operations import version as version_command
lazy from node.ops.local.layout import Layout

app = typer.Typer()


@app.command(rich_help_panel=OPERATION)
def init(
    config: ConfigOption = None,
    node: Annotated[
        str | None,
        typer.Option(
            "--node", metavar="NAME", help="Only create this node's directory and issue or renew its certificate."
        ),
    ] = None,
    hosts: Annotated[
        str | None,
        typer.Option(
            "--hosts",
            metavar="A,B,C",
            help="Create a cluster on these machines: write cluster.toml, and an installation archive for each.",
        ),
    ] = None,
    name: Annotated[
        str | None,
        typer.Option("--id", metavar="NAME", help="With --hosts: the id of the new cluster; default: a random one."),
    ] = None,
    public: Annotated[
        str,
        typer.Option(
            "--public",
            metavar="A,B",
            help="With --hosts: host names shared by all nodes, such as a load balancer's. They are added to the "
            "certificates, and followers then forward requests to the leader.",
        ),
    ] = "",
) -> None:
    """Create the cluster's keys, certificates and administrator. The password is printed once."""
    if hosts is not None:
        machines.create_cluster(config, hosts, name, public)
        return
    if public:
        raise typer.BadParameter(
            "needs --hosts, because it applies only to a new cluster; in an existing cluster.toml, set [tls] names",
            param_hint="--public",
        )
    init_command.run(config, node)


@app.command(rich_help_panel=OPERATION)
def join(
    bundle: Annotated[
        Path, typer.Argument(metavar="BUNDLE", help="Installation archive written by `init --hosts` or `node bundle`.")
    ],
    to: Annotated[
        Path, typer.Option("--to", metavar="DIR", help="Directory to install cluster.toml and the data in.")
    ] = Path(),
    replace: Annotated[
        bool, typer.Option("--replace", help="Overwrite an existing configuration and secrets that differ.")
    ] = False,
    formed: Annotated[
        bool,
        typer.Option("--formed", help="The cluster has run before, so an empty disk must wait for `node recover`."),
    ] = False,
) -> None:
    """Set up this machine as a node or a client of a cluster, from an installation archive (bundle).

    All checks run before anything is written.
    """
    machines.join(bundle, to, replace=replace, formed=formed)


@app.command(rich_help_panel=OPERATION)
def completion(
    shell: Annotated[
        Literal["bash", "zsh", "fish"],
        typer.Argument(metavar="bash|zsh|fish", help="The shell to print a completion script for."),
    ],
) -> None:
    """Print a shell completion script.

    To enable it: source <(qaexchange completion bash)
    """
    completion_command.run(shell)


@app.command(rich_help_panel=OPERATION)
def check(
    file: Annotated[
        Path | None,
        typer.Argument(
            metavar="[FILE]",
            help="File to check; default: $QAEXCHANGE_CONFIG, ./cluster.local.toml, then ./cluster.toml.",
        ),
    ] = None,
    config: ConfigOption = None,
    node: Annotated[
        str | None,
        typer.Option("--node", metavar="NAME", help="Check that this node can start here; default: any node."),
    ] = None,
) -> None:
    """Validate a cluster.toml.

    Exits with 0 only if a node can start with it on this machine.
    """
    raise typer.Exit(check_command.run(file or config, node))


@app.command(rich_help_panel=OPERATION)
def doctor(
    config: ConfigOption = None,
    json: Annotated[bool, typer.Option("--json", help="Print one JSON object.")] = False,
    timeout: Annotated[
        float,
        typer.Option("--timeout", min=0.1, max=60.0, metavar="S", help="Seconds to wait for each node to respond."),
    ] = 1.0,
) -> None:
    """Diagnose problems with this machine and the cluster, and suggest fixes.

    Exits with 0 if there are no errors, even if there are warnings.
    """
    raise typer.Exit(doctor_command.run(config, as_json=json, timeout_s=timeout))


@app.command("rotate-keys", rich_help_panel=OPERATION)
def rotate_keys(
    config: ConfigOption = None,
    force: Annotated[
        bool,
        typer.Option("--force", help="Rotate even if unexpired access tokens become invalid, as after a key theft."),
    ] = False,
    certificates: Annotated[
        bool, typer.Option("--certificates", help="Rotate the CA and the node certificates, not the token signing key.")
    ] = False,
    retire: Annotated[
        bool,
        typer.Option(
            "--retire", help="Retire the shared signing key, so that each node signs tokens only with its own key."
        ),
    ] = False,
) -> None:
    """Rotate the key that signs access tokens, without downtime.

    Run this command three times; each run prints what to do next.
    """
    rotate_keys_command.run(config, force=force, links=certificates, retires=retire)


@app.command("reset-admin-password", rich_help_panel=OPERATION)
def reset_admin_password(
    name: Annotated[str, typer.Argument(metavar="USER", help="Administrator whose password to reset.")] = "admin",
    end_second_factor: Annotated[
        bool,
        typer.Option(
            "--disable-second-factor",
            help="Also disable two-factor authentication, if the authenticator app and recovery codes are lost.",
        ),
    ] = False,
    config: ConfigOption = None,
) -> None:
    """Reset an administrator's lost password.

    Run this on a node's machine: it uses the node's secrets instead of a login.
    """
    reset_admin_password_command.run(config, name, end_second_factor=end_second_factor)


@app.command(rich_help_panel=OPERATION)
def serve(
    node: Annotated[
        str | None,
        typer.Option(
            "--node", metavar="NAME", help="Node to run; default: the only one with a directory on this machine."
        ),
    ] = None,
    config: ConfigOption = None,
    lifeline: Annotated[
        bool, typer.Option("--lifeline", hidden=True, help="Exit when the parent process exits.")
    ] = False,
    form_without: Annotated[
        list[str] | None,
        typer.Option(
            "--form-without",
            metavar="NAME",
            help="Form a new cluster without waiting for this node. Never use it after losing disks.",
        ),
    ] = None,
) -> None:
    """Run one node in the foreground until SIGINT or SIGTERM."""
    raise typer.Exit(serve_command.run(config, node, lifeline=lifeline, form_without=form_without or ()))


@app.command(rich_help_panel=FIRST_STEPS, context_settings={"allow_extra_args": True, "ignore_unknown_options": True})
def up(
    config: ConfigOption = None,
    no_demo: Annotated[
        bool, typer.Option("--no-demo", help="Do not start the simulated market and the demo traders.")
    ] = False,
    plain: Annotated[
        bool,
        typer.Option(
            "--plain",
            help="Print one status line per second instead of the live table. A pipe otherwise gets only changes.",
        ),
    ] = False,
    once: Annotated[
        bool,
        typer.Option("--once", help="Start the cluster, print the status of its nodes once it is ready, then stop it."),
    ] = False,
    seconds: Annotated[
        float | None, typer.Option("--seconds", min=0.1, metavar="N", help="Stop N seconds after the cluster is ready.")
    ] = None,
    play: Annotated[
        list[Path] | None,
        typer.Option(
            "--play",
            metavar="FILE|DIR",
            help="Play these recorded ticks or bars on a separate exchange whose clock follows them. "
            "The options of `market inspect`, such as --instrument and --day, apply too.",
        ),
    ] = None,
    history: Annotated[
        list[Path] | None,
        typer.Option(
            "--history", metavar="FILE|DIR", help="With --play: files of earlier bars or ticks, to fill the charts."
        ),
    ] = None,
    speed: Annotated[
        str | None,
        typer.Option("--speed", metavar="N", help="With --play: speed relative to real time, or max; default: 1."),
    ] = None,
    paused: Annotated[
        bool, typer.Option("--paused", help="With --play: start paused, until `market resume` or `market step`.")
    ] = False,
    restart: Annotated[
        bool,
        typer.Option(
            "--restart", help="With --play: delete the users, accounts and trades of earlier runs of this recording."
        ),
    ] = False,
    classroom: Annotated[
        bool,
        typer.Option(
            "--classroom", help="Serve the local network over plain HTTP, and do not let users fund their own accounts."
        ),
    ] = False,
    context: typer.Context = None,  # type: ignore[assignment]
    blind: Annotated[
        bool, typer.Option("--blind", help="With --play: hide the files, dates, contracts and price level from users.")
    ] = False,
    mixed: Annotated[
        bool, typer.Option("--mixed", help="With --play: keep each file's resolution, although that gives prices away.")
    ] = False,
    nodes: Annotated[
        int | None,
        typer.Option("--nodes", metavar="N", help="For a new exchange: run 1, 3, 5 or 7 nodes; default: 3."),
    ] = None,
    port: Annotated[
        int | None,
        typer.Option(
            "--port",
            metavar="PORT",
            help="For a new exchange: use this port in place of 8100. The other ports follow it directly.",
        ),
    ] = None,
) -> None:
    """Run the whole cluster on this machine, with a simulated market and a live status table, until Ctrl-C."""
    layout = Layout(nodes, port)
    more, recording = context.args if context is not None else [], None
    if play or history or speed or paused or restart or blind or mixed or more:
        recording = up_play.parse_request(
            play or [], history or [], speed, more, paused=paused, restart=restart, blind=blind, mixed=mixed
        )
    seconds = 0.0 if once else seconds
    status = up_command.run(
        config, demo=not no_demo, plain=plain, seconds=seconds, play=recording, classroom=classroom, layout=layout
    )
    raise typer.Exit(status)


@app.command(rich_help_panel=FIRST_STEPS)
def status(
    config: ConfigOption = None,
    json: Annotated[bool, typer.Option("--json", help="Print one JSON object.")] = False,
    timeout: Annotated[
        float,
        typer.Option("--timeout", min=0.1, max=60.0, metavar="S", help="Seconds to wait for each node to respond."),
    ] = STATUS_TIMEOUT_S,
) -> None:
    """Show the status of every node.

    Exits with 0 only if the cluster can commit and the nodes' state hashes agree.
    """
    raise typer.Exit(status_command.run(config, as_json=json, timeout_s=timeout))


@app.command(rich_help_panel=OPERATION)
def transfer(
    node: Annotated[
        str | None,
        typer.Argument(metavar="[NODE]", help="Node to become leader; default: the healthiest follower."),
    ] = None,
    config: ConfigOption = None,
    user: AsOption = None,
) -> None:
    """Transfer leadership to another node (administrators only)."""
    transfer_command.run(config, node, user)


@app.command(rich_help_panel=OPERATION)
def upgrade(
    rehearse: Annotated[
        Path | None,
        typer.Option(
            "--rehearse",
            metavar="SOURCE",
            help="Do not upgrade; replay this backup or data directory to show what the newest rules would change.",
        ),
    ] = None,
    config: ConfigOption = None,
    user: AsOption = None,
    json: Annotated[bool, typer.Option("--json", help="Print one JSON object.")] = False,
) -> None:
    """Activate the newest version of the exchange's rules, once every node runs this release (administrators only)."""
    if rehearse is not None:
        raise typer.Exit(upgrade_command.rehearse(rehearse, as_json=json))
    upgrade_command.run(config, user, as_json=json)


members = typer.Typer(no_args_is_help=True, help="List, add, remove, replace and recover the nodes of the cluster.")
app.add_typer(members, name="node", rich_help_panel=OPERATION)

NodeArgument = Annotated[str, typer.Argument(metavar="NAME", help="Name of a node in cluster.toml.")]
DiskOption = Annotated[
    str | None,
    typer.Option(
        "--disk",
        metavar="HEX",
        help="Random id of the node's data directory; default: read from its identity.json here.",
    ),
]
HistoryLossOption = Annotated[
    bool,
    typer.Option("--accept-history-loss", help="Remove the member even if it may have the only copy of history rows."),
]
WaitOption = Annotated[
    float, typer.Option("--wait", min=0.0, metavar="S", help="Seconds to wait until the new node has caught up.")
]


@members.command("list")
def list_members(
    config: ConfigOption = None, json: Annotated[bool, typer.Option("--json", help="Print one JSON object.")] = False
) -> None:
    """Show the current membership, as reported by the leader."""
    member_commands.show(config, as_json=json)


@members.command()
def add(
    node: NodeArgument,
    config: ConfigOption = None,
    user: AsOption = None,
    disk: DiskOption = None,
    wait: WaitOption = 120.0,
) -> None:
    """Add a node prepared with `qaexchange init --node`. Wait until it votes and has the history."""
    member_commands.add(config, node, disk, wait, user)


@members.command()
def bundle(
    node: Annotated[str, typer.Argument(metavar="NAME", help="Name of an existing or a new node.")],
    host: Annotated[
        str | None,
        typer.Option("--host", metavar="HOST", help="Host of a new node, which is added to cluster.toml."),
    ] = None,
    config: ConfigOption = None,
) -> None:
    """Write a node's installation archive for `qaexchange join`, with a new certificate. Needs the CA key (ca.key)."""
    machines.bundle(config, node, host)


@members.command()
def remove(
    node: Annotated[str, typer.Argument(metavar="NAME", help="Name of the member to remove.")],
    config: ConfigOption = None,
    user: AsOption = None,
    accept_history_loss: HistoryLossOption = False,
) -> None:
    """Remove a node. If it is the leader, another node takes over."""
    member_commands.remove(config, node, user, accept_history_loss)


@members.command()
def replace(
    old: Annotated[str, typer.Argument(metavar="OLD", help="Name of the member to remove.")],
    new: Annotated[str, typer.Argument(metavar="NEW", help="Name of a node in cluster.toml.")],
    config: ConfigOption = None,
    user: AsOption = None,
    disk: DiskOption = None,
    wait: WaitOption = 120.0,
    accept_history_loss: HistoryLossOption = False,
) -> None:
    """Replace one node with another in a single membership change."""
    member_commands.replace(config, old, new, disk, wait, user, accept_history_loss)


@members.command()
def recover(
    node: NodeArgument,
    config: ConfigOption = None,
    user: AsOption = None,
    disk: DiskOption = None,
    wait: WaitOption = 120.0,
) -> None:
    """Readmit a node that lost its disk, under the same name. Run this on that node's machine."""
    member_commands.recover(config, node, disk, wait, user)


@app.command("compile", rich_help_panel=OPERATION)
def compile_exchange() -> None:
    """Compile the exchange to native code now.

    Nodes do this automatically a minute after their first start.
    """
    compile_command.run()


@app.command(rich_help_panel=OPERATION)
def version() -> None:
    """Print the versions of qaexchange, PySyncObj and Python."""
    version_command.run()
