"""`qaexchange fix`: print the settings of a FIX initiator for this cluster."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Final

import typer

from api.fix.logon import COMP_ID_MAX, EXCHANGE_ID
from api.fix.schedule import END_TIME, START_TIME
from node.host.config.loader import ClusterConfig, load_config
from node.host.errors import ConfigError
from node.host.security import client_tls

TARGETS: Final = {"": EXCHANGE_ID, "own": f"{EXCHANGE_ID}-COPY", "all": f"{EXCHANGE_ID}-COPY-ALL"}
_SETTINGS: Final = """\
# QuickFIX settings for the qaexchange cluster "{cluster}". See docs/fix.md.
# In toAdmin, add Password (554) to the Logon: an API key from `qaexchange key create`, or a password with
# Username (553).
# FIX44.xml comes with QuickFIX. To get only that file:
#   pip download --no-deps --no-binary :all: quickfix==1.16.0
#   tar -xzf quickfix-1.16.0.tar.gz --strip-components=2 quickfix-1.16.0/spec/FIX44.xml

[DEFAULT]
ConnectionType=initiator
ReconnectInterval=1
FileStorePath=fix-store
FileLogPath=fix-log

[SESSION]
BeginString=FIX.4.4
SenderCompID={sender}
TargetCompID={target}
# Either side disconnects after 2.4 intervals of silence. Raise this to use a debugger; failover may then be slower.
HeartBtInt=2
# The session day starts at 20:00 in Shanghai, before the night session. These times are in UTC.
StartTime={start}
EndTime={end}
UseDataDictionary=Y
DataDictionary=FIX44.xml
SocketNodelay=Y
"""


def settings(config: ClusterConfig, sender: str, drop_copy: str = "") -> str:
    """Return the text of a QuickFIX settings file. Raises ConfigError."""
    if not re.fullmatch(rf"[A-Za-z0-9_.-]{{1,{COMP_ID_MAX}}}", sender):
        raise ConfigError(f"--sender {sender!r}: use 1 to {COMP_ID_MAX} letters, digits, dots, - or _")
    if drop_copy not in TARGETS:
        raise ConfigError(f"--drop-copy {drop_copy!r}: use own or all")
    addresses = [node.fix for node in config.nodes if node.fix is not None]
    if not addresses:
        example = f"{config.nodes[0].api.rpartition(':')[0]}:9101"
        raise ConfigError(
            f'{config.path}: FIX is off. Add a line like fix = "{example}" to each [[nodes]] table, with a different '
            "port for each node on one machine, and restart the nodes"
        )
    lines = [
        _SETTINGS.format(cluster=config.id, sender=sender, target=TARGETS[drop_copy], start=START_TIME, end=END_TIME)
    ]
    for number, address in enumerate(addresses):
        lines.append(
            f"SocketConnectHost{number or ''}={address.host}\nSocketConnectPort{number or ''}={address.port}\n"
        )
    if without := [node.name for node in config.nodes if node.fix is None]:
        lines.append(
            f"# These nodes have no fix address, so FIX is down while one of them leads: {', '.join(without)}\n"
        )
    if config.tls.clients == "tls":
        tls = "# The exchange requires TLS: use SSLSocketInitiator.\nSSLProtocol=-all +TLSv1_2\n"
        if (authority := client_tls.authority(config)) is not None:
            tls += f"CertificationAuthoritiesFile={authority}\nCertificateVerifyLevel=1\n"
        lines[0] = lines[0].replace("\n[SESSION]", f"{tls}\n[SESSION]")  # QuickFIX reads these only from [DEFAULT]
    return "".join(lines)


def run(path: Path | None, sender: str, drop_copy: str) -> None:
    typer.echo(settings(load_config(path), sender, drop_copy), nl=False)
