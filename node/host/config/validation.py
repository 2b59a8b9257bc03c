"""Validation of `cluster.toml` beyond the schema: value formats and constraints between keys."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from datetime import date
from functools import partial
from typing import Final
from urllib.parse import urlsplit

from api.access.identity.client_address import is_network
from api.base.settings import ApiSettings, MailSettings
from consensus.network.addresses import is_address, is_name
from node.exchange.texts import is_email
from node.host.config.addresses import Address
from node.host.config.schema import (
    AUTHORITY,
    SECRETS_DIR,
    BackupConfig,
    DiskConfig,
    File,
    NodeConfig,
    RaftConfig,
    TlsConfig,
)
from node.terms.contract_months import Month
from node.terms.contracts import ContractsConfig
from node.terms.decimals import TermError
from node.terms.listings import InstrumentConfig
from node.terms.margin_coverage import thin_margin
from storage.history import BY_NAME

COVERED: Final = "market.margins_cover_a_day forbids this, so raise the margin or narrow the price limits"
NODES_MAX: Final = 7
HEARTBEATS_PER_ELECTION_MIN: Final = 4  # a follower tolerates three lost heartbeats
_BUCKET: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{1,62}")
_SUB_PATH: Final = re.compile(r"(://[^/]+)(/[A-Za-z0-9._~-]+)+/?$")
ANY_MONTH: Final = Month(2027, 1, date(2027, 1, 15))  # a sample month, for validating a product's terms


def contradictions(file: File) -> Iterator[TermError]:
    """Yield the configuration errors that type checking cannot detect, such as settings that conflict with each
    other.
    """
    for check in (
        partial(_check_nodes, file.nodes, file.tls),
        partial(_check_tls, file.tls),
        partial(_check_raft, file.raft),
        partial(_check_retention, file.history.archive_days_by_table),
        partial(_check_disk, file.disk),
        partial(_check_backup, file.backup),
        partial(_check_origins, file.api.allowed_origins),
        partial(_check_proxies, file.api.trusted_proxies),
        partial(_check_workers, file.api),
        partial(_check_mail, file.mail),
    ):
        try:
            check()
        except TermError as error:
            yield error
    yield from _wrong_instruments(file.instruments, file.market.margins_cover_a_day)
    yield from _wrong_contracts(file.contracts, file.market.margins_cover_a_day)


def _check_nodes(nodes: Sequence[NodeConfig], tls: TlsConfig) -> None:
    founders = sum(not node.joins for node in nodes)
    if founders in (0, len(nodes)):  # otherwise the cluster exists, and some initial members may have left
        check_majority(founders)
    names: dict[str, str] = {}
    addresses: dict[tuple[str, int], str] = {}
    for index, node in enumerate(nodes):
        here = f"nodes[{index}]"
        if node.name.lower() == SECRETS_DIR:
            raise TermError(
                f"{here}.name", repr(node.name), "is reserved for the secrets directory; choose another name"
            )
        if node.name.lower() == AUTHORITY:
            raise TermError(f"{here}.name", repr(node.name), "is reserved for the CA's files; choose another name")
        if node.name.lower() in names:
            raise TermError(f"{here}.name", repr(node.name), f"is already the name of {names[node.name.lower()]}")
        names[node.name.lower()] = here
        _check_raft_address(f"{here}.raft", node.raft, tls)
        _check_raft_address(f"{here}.raft_listen", node.raft_bind, tls)
        for key, address in (("raft", node.raft), ("api", node.api), ("fix", node.fix)):
            if address is None:
                continue
            host = "127.0.0.1" if address.host.lower() == "localhost" else address.host.lower()
            taken = addresses.setdefault((host, address.port), f"{here}.{key}")
            if taken != f"{here}.{key}":
                raise TermError(
                    f"{here}.{key}", repr(str(address)), f"is already used by {taken}; each listener needs its own port"
                )
        if node.fix_listen and node.fix is None:
            raise TermError(
                f"{here}.fix_listen",
                repr(str(node.fix_listen)),
                "requires the node's `fix` setting, the address that FIX clients connect to",
            )
        if node.fix_listen and node.fix_listen.port in (node.raft_bind.port, node.api_bind.port):
            raise TermError(f"{here}.fix_listen", repr(str(node.fix_listen)), "FIX needs a port of its own")
        if node.raft_bind.port == node.api_bind.port and (node.raft_listen or node.api_listen):
            here += ".api_listen" if node.api_listen else ".raft_listen"
            raise TermError(
                here, repr(str(node.api_listen or node.raft_listen)), "Raft and the API cannot listen on the same port"
            )


def _check_raft_address(key: str, address: Address, tls: TlsConfig) -> None:
    if tls.links == "plain" and not address.is_loopback:
        problem = (
            'with [tls] links = "plain" anyone who can reach the port can act as a node, so it must be a loopback '
            'address; use 127.0.0.1, or links = "mutual" and `qaexchange init`'
        )
        raise TermError(key, repr(str(address)), problem)


def _check_tls(tls: TlsConfig) -> None:
    for index, host in enumerate(tls.names):
        if not is_address(host) and not is_name(host):
            problem = "must be a host name or an IP address without a port, like exchange.example.com"
            raise TermError(f"tls.names[{index}]", repr(host), problem)
    for name, other in (("certificate", "key"), ("key", "certificate"), ("authority", "certificate")):
        value = getattr(tls, name)
        if value and tls.clients == "plain":
            raise TermError(
                f"tls.{name}", repr(value), 'has no effect on plain HTTP; add clients = "tls", or remove it'
            )
        if value and not getattr(tls, other):
            raise TermError(f"tls.{name}", repr(value), f"{other} is missing; set both TLS settings or neither")


def check_majority(count: int) -> None:
    """Raise TermError unless the number of nodes is 1, 3, 5 or 7. An even number adds no fault tolerance."""
    need = count // 2 + 1
    if count == 0:
        problem = (
            "every node has joins = true, so there is no cluster to join; remove that setting from the initial "
            "members, or from every node if all of those were replaced"
        )
    elif count == 2:
        problem = "2 nodes need 2 for a majority, so the cluster stops when either fails; use 1 or 3"
    elif count > NODES_MAX:
        problem = f"too many nodes: every commit would wait for {need} of them; use 3, 5 or 7"
    elif count % 2 == 0:
        problem = (
            f"{count} nodes need {need} for a majority, so the cluster stops when {count - need + 1} fail, just as "
            f"with {count - 1} nodes; use {count - 1} or {count + 1}"
        )
    else:
        return
    raise TermError("nodes", f"{count} tables", problem)


def _check_raft(raft: RaftConfig) -> None:
    least = raft.heartbeat_ms * HEARTBEATS_PER_ELECTION_MIN
    if raft.election_min_ms < least:
        problem = (
            f"with heartbeat_ms = {raft.heartbeat_ms} one late heartbeat would cause an election; use {least} or more"
        )
        raise TermError("raft.election_min_ms", raft.election_min_ms, problem)
    least = raft.election_min_ms + raft.heartbeat_ms
    if raft.election_max_ms < least:
        problem = (
            f"with election_min_ms = {raft.election_min_ms} candidates would time out together and split the vote; "
            f"use {least} or more"
        )
        raise TermError("raft.election_max_ms", raft.election_max_ms, problem)
    if raft.submit_timeout_ms < raft.election_max_ms:
        problem = (
            f"would expire before an election can finish; raise submit_timeout_ms to {raft.election_max_ms} or more, "
            "the value of election_max_ms"
        )
        raise TermError("raft.submit_timeout_ms", raft.submit_timeout_ms, problem)
    if raft.waiting_commands_max < raft.entry_commands_max:
        problem = (
            f"cannot fill one entry of entry_commands_max = {raft.entry_commands_max}; use that or more, so that "
            "enough commands can wait for a full log entry"
        )
        raise TermError("raft.waiting_commands_max", raft.waiting_commands_max, problem)


def _check_retention(days_by_table: Mapping[str, int]) -> None:
    for table, days in days_by_table.items():
        key = f"history.archive_days_by_table.{table}"
        if table not in BY_NAME:
            raise TermError(key, days, f"unknown table; use one of {', '.join(BY_NAME)}")
        if not 0 <= days <= 100_000:
            raise TermError(key, days, "must be a number of days up to 100000, or 0 to keep all")


def _check_disk(disk: DiskConfig) -> None:
    if 0 < disk.low_megabytes < disk.full_megabytes:
        problem = (
            f"gives no warning before orders are rejected; use more than full_megabytes = {disk.full_megabytes}, or 0"
        )
        raise TermError("disk.low_megabytes", disk.low_megabytes, problem)


def _check_backup(backup: BackupConfig) -> None:
    scheme, separator, rest = backup.to.partition("://")
    if not separator:
        return
    if scheme != "s3" or not _BUCKET.fullmatch(rest.partition("/")[0]):
        raise TermError("backup.to", repr(backup.to), "must be a directory, or s3://BUCKET/PREFIX")
    if not _is_origin(backup.endpoint):
        problem = "must be the URL of the storage service, like https://storage.example.com"
        raise TermError("backup.endpoint", repr(backup.endpoint), problem)
    if backup.addressing == "virtual" and is_network(urlsplit(backup.endpoint).hostname or ""):
        raise TermError(
            "backup.addressing",
            "'virtual'",
            'needs an S3 endpoint with a host name; for an IP address, set addressing = "path"',
        )


def _check_origins(origins: Sequence[str]) -> None:
    for index, origin in enumerate(origins):
        key = f"api.allowed_origins[{index}]"
        if origin == "*":
            raise TermError(
                key,
                repr(origin),
                "would let any web page trade on behalf of its visitors; list the allowed origins instead",
            )
        if not _is_origin(origin):
            raise TermError(key, repr(origin), "must be scheme://host[:port], like https://trade.example.com")


def _check_proxies(proxies: Sequence[str]) -> None:
    for index, proxy in enumerate(proxies):
        if not is_network(proxy):
            key = f"api.trusted_proxies[{index}]"
            raise TermError(key, repr(proxy), "must be an address or a network, like 10.0.0.2 or 10.0.0.0/24")


def _check_workers(api: ApiSettings) -> None:
    if not api.fast_path and api.workers not in (0, "auto"):
        raise TermError("api.workers", repr(api.workers), 'must be 0 or "auto" when api.fast_path is false')


def _check_mail(mail: MailSettings) -> None:
    if not mail.host:
        return
    if not is_email(mail.sender):
        raise TermError("mail.sender", repr(mail.sender), "must be an email address in lower case")
    if mail.tls == "none" and mail.host not in ("localhost", "127.0.0.1", "::1"):
        raise TermError(
            "mail.tls", repr(mail.tls), "sends emails unencrypted, so it is allowed only for a server on this machine"
        )
    if mail.pages and not _is_origin(_SUB_PATH.sub(r"\1", mail.pages)):
        problem = "must be like https://exchange.example.com or https://example.com/exchange"
        raise TermError("mail.pages", repr(mail.pages), problem)


def _is_origin(text: str) -> bool:
    """Return True if `text` is a browser origin: a scheme, a host and an optional port (RFC 6454)."""
    try:
        parts = urlsplit(text)
        port = parts.port
    except ValueError:
        return False
    if parts.scheme not in ("http", "https") or not parts.hostname:
        return False
    host = f"[{parts.hostname}]" if ":" in parts.hostname else parts.hostname
    return text == f"{parts.scheme}://{host}" + ("" if port is None else f":{port}")


def _wrong_instruments(instruments: Sequence[InstrumentConfig], covered: bool) -> Iterator[TermError]:
    seen: dict[str, int] = {}
    for index, instrument in enumerate(instruments):
        here = f"instruments[{index}]"
        first = seen.setdefault(instrument.instrument_id, index)
        if first != index:
            yield TermError(f"{here}.instrument_id", repr(instrument.instrument_id), f"duplicates instruments[{first}]")
            continue
        try:
            thin = thin_margin(instrument.command())
            if thin and covered:
                raise TermError("margin_long_rate", instrument.margin_long_rate, f"{thin}; {COVERED}")
        except TermError as error:
            yield TermError(f"{here} ({instrument.instrument_id}).{error.key}", error.value, error.problem)


def _wrong_contracts(contracts: Sequence[ContractsConfig], covered: bool) -> Iterator[TermError]:
    seen: dict[str, int] = {}
    for index, contract in enumerate(contracts):
        here, product = f"contracts[{index}]", f"{contract.exchange}.{contract.product}"
        first = seen.setdefault(product, index)
        if first != index:
            yield TermError(f"{here}.product", repr(contract.product), f"duplicates contracts[{first}]")
            continue
        try:
            _ = contract.cycle, contract.rule, contract.schedule_command(ANY_MONTH, frozenset())
            thin = thin_margin(contract.instrument(ANY_MONTH).command())
            if thin and covered:
                raise TermError("margin_long_rate", contract.margin_long_rate, f"{thin}; {COVERED}")
        except TermError as error:
            yield TermError(f"{here} ({product}).{error.key}", error.value, error.problem)
