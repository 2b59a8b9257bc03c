"""Loading and validation of `cluster.toml`. Errors name the key, the value and a remedy."""

from __future__ import annotations

from dataclasses import replace
from datetime import date
from decimal import Decimal
from pathlib import Path

import msgspec
import pytest

from node.exchange.commands import ListInstrument, ListMedianInstrument, SetPriceBand
from node.exchange.contracts.instruments import price_limits
from node.host.config.loader import Address, load_config, tables_of
from node.host.errors import ConfigError
from node.terms.contract_months import Month

CHECKOUT_CONFIG = Path(__file__).parents[4] / "cluster.toml"
JANUARY = Month(2027, 1, date(2027, 1, 15))

NODE = '[[nodes]]\nname = "n1"\nraft = "127.0.0.1:7101"\napi = "127.0.0.1:8101"\n'
CLUSTER = '[cluster]\nid = "test"\n'


def nodes(count: int) -> str:
    return "".join(
        f'[[nodes]]\nname = "n{i}"\nraft = "127.0.0.1:{7100 + i}"\napi = "127.0.0.1:{8100 + i}"\n'
        for i in range(1, count + 1)
    )


@pytest.fixture
def write(tmp_path: Path):
    def write(text: str | bytes) -> Path:
        path = tmp_path / "cluster.toml"
        path.write_bytes(text if isinstance(text, bytes) else text.encode())
        return path

    return write


@pytest.fixture
def refusal(write):
    """Return a function that loads an invalid text and returns the error without the file name."""

    def refusal(text: str | bytes, environ: dict[str, str] | None = None) -> str:
        path = write(text)
        with pytest.raises(ConfigError) as caught:
            load_config(path, environ or {})
        return str(caught.value).removeprefix(f"{path}: ")

    return refusal


def test_the_shipped_file_loads_with_the_documented_values():
    config = load_config(CHECKOUT_CONFIG, {})
    assert [node.name for node in config.nodes] == ["n1", "n2", "n3"]
    assert [node.name for node in config.founders] == ["n1", "n2", "n3"]
    assert config.raft.heartbeat_ms == 40
    assert config.accounts.self_service_funding
    assert config.data_dir == CHECKOUT_CONFIG.parent / "data"
    assert config.jwt_keys_path == CHECKOUT_CONFIG.parent / "data" / "secrets" / "jwt.json"
    assert [each.instrument_id for each in config.instruments] == ["SIM.GOOG"]
    assert [f"{each.exchange}.{each.product}" for each in config.contracts] == [
        "SHFE.cu",
        "CFFEX.IF",
        "DCE.m",
        "CZCE.TA",
        "INE.sc",
    ]


@pytest.mark.parametrize("name", ["raft", "api", "accounts", "market", "history", "disk", "demo"])
def test_shipped_file_lists_every_setting(name: str) -> None:
    commented = {"seed"} if name == "demo" else set()  # a seed that ships would be public
    assert set(tables_of(CHECKOUT_CONFIG)[name]) ^ commented == set(
        getattr(load_config(CHECKOUT_CONFIG, {}), name).__struct_fields__
    )


def test_only_the_shipped_file_limits_tick_data_and_only_of_a_new_exchange(tmp_path):
    history = load_config(CHECKOUT_CONFIG, {}).history
    assert (history.archive_days, history.archive_days_by_table, history.retention(0)) == (0, {}, {})
    assert history.retention(8) == {"quotes": 20, "books": 20, "trades": 20}
    chosen = msgspec.structs.replace(history, archive_days_by_table={"books": 0})
    assert (chosen.retention(0), chosen.retention(8)["books"]) == ({"books": 0}, 0)
    (tmp_path / "cluster.toml").write_text(CLUSTER + NODE)
    history = load_config(tmp_path / "cluster.toml", {}).history
    assert (history.archive_days, history.retention(8)) == (0, {})


def test_shipped_copper_terms():
    copper = load_config(CHECKOUT_CONFIG, {}).contracts[0].instrument(JANUARY).command()
    assert (copper.instrument_id, copper.name, copper.expiry_day) == ("SHFE.cu2701", "沪铜2701", 20270115)
    assert (copper.volume_multiple, copper.tick_units, copper.pre_settlement_ticks) == (5, 100_000, 7_000)
    assert (copper.margin_long_rate, copper.margin_long_amount) == (100_000_000, 0)
    assert (copper.margin_short_rate, copper.margin_short_amount) == (100_000_000, 0)
    assert (copper.open_amount, copper.close_amount, copper.close_today_amount) == (175_000, 175_000, 175_000)
    assert (copper.open_rate, copper.close_rate, copper.close_today_rate) == (0, 0, 0)


def test_the_shipped_index_future_has_the_fees_of_the_product_table():
    index = load_config(CHECKOUT_CONFIG, {}).contracts[1].instrument(JANUARY).command()
    assert (index.instrument_id, index.volume_multiple, index.tick_units) == ("CFFEX.IF2701", 300, 2_000)
    assert (index.margin_long_rate, index.open_rate, index.close_today_rate) == (120_000_000, 23_000, 230_000)


def test_minimal_file_uses_defaults(write):
    config = load_config(write(CLUSTER + NODE), {})
    assert config.raft.election_min_ms == 300
    assert config.api.connections_max == 2_000
    assert config.log_level == "INFO"
    assert config.instruments == ()
    assert not config.accounts.self_service_funding


def test_paths_are_relative_to_the_file_and_absolute_in_the_result(write, tmp_path, monkeypatch):
    path = write(CLUSTER + 'data_dir = "state"\n' + NODE)
    monkeypatch.chdir(tmp_path)
    config = load_config(Path("cluster.toml"), {})
    assert config.path == path
    assert config.data_dir == tmp_path / "state"
    assert config.node_dir("n1") == tmp_path / "state" / "n1"


def test_environment_overrides(write, tmp_path):
    path = write(CLUSTER + NODE)
    environ = {
        "QAEXCHANGE_CONFIG": str(path),
        "QAEXCHANGE_DATA_DIR": str(tmp_path / "elsewhere"),
        "QAEXCHANGE_JWT_KEYS": str(tmp_path / "keys.json"),
        "QAEXCHANGE_LOG_LEVEL": "debug",
    }
    config = load_config(None, environ)
    assert config.path == path
    assert config.data_dir == tmp_path / "elsewhere"
    assert config.secrets_dir == tmp_path / "elsewhere" / "secrets"
    assert config.jwt_keys_path == tmp_path / "keys.json"
    assert config.log_level == "DEBUG"


def test_nodes_become_raft_members(write):
    members = load_config(write(CLUSTER + nodes(3)), {}).members("n1")
    assert [(m.name, m.host, m.port, m.api_url) for m in members][1] == (
        "n2",
        "127.0.0.1",
        7102,
        "http://127.0.0.1:8102",
    )


def test_unknown_node_error_lists_the_known_ones(write):
    with pytest.raises(ConfigError, match=r"no node 'n4'; it has n1, n2, n3"):
        load_config(write(CLUSTER + nodes(3)), {}).node("n4")


# --- unreadable -----------------------------------------------------------------------------------------------------


def test_missing_file_is_reported_with_a_remedy(tmp_path):
    with pytest.raises(ConfigError, match=r"absent\.toml: no such file; .*--config or QAEXCHANGE_CONFIG"):
        load_config(tmp_path / "absent.toml", {})


def test_directory_is_rejected(tmp_path):
    with pytest.raises(ConfigError, match="cannot be read: Is a directory"):
        load_config(tmp_path, {})


def test_the_shipped_futures_trade_at_the_median_and_a_file_without_the_key_does_not(tmp_path: Path) -> None:
    older = tmp_path / "cluster.toml"
    older.write_text(CHECKOUT_CONFIG.read_text("utf-8").replace('trade_price = "median"', ""), "utf-8")
    for path, kind in ((CHECKOUT_CONFIG, ListMedianInstrument), (older, ListInstrument)):
        assert {type(each.instrument(JANUARY).command()) for each in load_config(path, {}).contracts} == {kind}


def test_invalid_toml_is_reported_with_its_line(refusal):
    assert refusal('[cluster]\nid = "x\n').startswith("not valid TOML: ")
    assert "line 2" in refusal('[cluster]\nid = "x\n')


def test_invalid_utf8_is_rejected(refusal):
    assert refusal(b'[cluster]\nid = "\xff"\n').startswith("line 2 is not UTF-8 text")


def test_bom_and_crlf_are_accepted(tmp_path: Path) -> None:
    text = (Path(__file__).parents[4] / "cluster.toml").read_text("utf-8")
    path, plain = tmp_path / "cluster.toml", tmp_path / "plain.toml"
    plain.write_text(text, "utf-8")
    expected = replace(load_config(plain, {}), path=path)
    windows = text.replace("\n", "\r\n") + "\r\n\r\n"
    for saved in (text.encode("utf-8-sig"), windows.encode(), windows.encode("utf-8-sig")):
        path.write_bytes(saved)
        assert load_config(path, {}) == expected


def test_replaced_initial_member_may_be_omitted(write):
    """Two initial members and one that joined are valid for a running cluster, but not for a new one."""
    left = "".join(NODE.replace("n1", name).replace("01", port) for name, port in (("n1", "01"), ("n2", "02")))
    config = load_config(write(CLUSTER + left + NODE.replace("n1", "n4").replace("01", "04") + "joins = true\n"), {})
    assert [node.name for node in config.founders] == ["n1", "n2"]
    with pytest.raises(ConfigError, match="stops when either fails; use 1 or 3"):
        config.check_beginning()


@pytest.mark.parametrize(("encoding", "name"), [("utf-16", "UTF-16"), ("utf-32", "UTF-32"), ("gbk", "GBK")])
def test_other_encodings_are_named_in_the_error(refusal, encoding: str, name: str) -> None:
    reported = refusal('[cluster]\nid = "t"  # 上海期货交易所\n'.encode(encoding))
    assert name in reported and "save it as UTF-8" in reported


def test_oversized_file_is_rejected(refusal):
    assert refusal("#" * (4 * 1024 * 1024 + 1)) == "larger than 4194304 bytes"


# --- keys and types -------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (CLUSTER + NODE + "[raft]\nheartbeat = 40\n", "raft.heartbeat = 40: unknown key; did you mean heartbeat_ms?"),
        (CLUSTER + NODE + "[rafft]\n", "rafft = {…}: unknown key; did you mean raft?"),
        (CLUSTER + NODE + "zzz = 1\n", "nodes[0].zzz = 1: unknown key; valid keys: name, raft, api"),
        (CLUSTER + "datadir = 'x'\n" + NODE, "cluster.datadir = 'x': unknown key; did you mean data_dir?"),
        (NODE, "cluster: is missing"),
        ("[cluster]\n" + NODE, "cluster.id: is missing"),
        (CLUSTER, "nodes: is missing"),
        (CLUSTER + '[[nodes]]\nname = "a"\nraft = "127.0.0.1:1"\n', "nodes[0].api: is missing"),
        ("nodes = []\n" + CLUSTER, "nodes = []: expected an array of length >= 1"),
        (CLUSTER + NODE + "[api]\nworkers = 17\n", "api.workers = 17: must be <= 16"),
        (CLUSTER + NODE + "[api]\nworkers = -1\n", "api.workers = -1: must be >= 0"),
        (
            CLUSTER + NODE + '[api]\nworkers = "all"\n',
            "api.workers = 'all': must be \"auto\", or a number from 0 to 16",
        ),
        (CLUSTER + NODE + "[history.archive_days_by_table]\nticks = 3\n", "ticks = 3: unknown table; use one of"),
        (CLUSTER + NODE + "[history.archive_days_by_table]\nbooks = -1\n", "books = -1: must be a number of days"),
        (CLUSTER + NODE + "[history.archive_days_by_table]\nbooks = '3d'\n", "expected an integer, got a string"),
        (CLUSTER + NODE + "[api]\nworkers = 1.5\n", "api.workers = 1.5: expected an integer or a string"),
        (CLUSTER + "[nodes]\n", "nodes = {…}: expected an array, got a table"),
        (CLUSTER + NODE + '[raft]\nheartbeat_ms = "40"\n', "heartbeat_ms = '40': expected an integer, got a string"),
        (CLUSTER + NODE + "[raft]\nheartbeat_ms = 40.5\n", "heartbeat_ms = 40.5: expected an integer, got decimal"),
        (CLUSTER + NODE + "[raft]\nheartbeat_ms = true\n", "heartbeat_ms = true: expected an integer, got true"),
        (CLUSTER + NODE + "[raft]\nheartbeat_ms = 0\n", "raft.heartbeat_ms = 0: must be >= 5"),
        (CLUSTER + NODE + "[raft]\nheartbeat_ms = 99999999999999999999999\n", "must be <= 5000"),
        (CLUSTER + NODE + "[raft]\nentry_bytes_max = 70000\n", "raft.entry_bytes_max = 70000: must be <= 65536"),
        (CLUSTER + NODE + "[accounts]\nself_service_funding = 1\n", "expected true or false, got an integer"),
        (CLUSTER + NODE + '[log]\nlevel = "LOUD"\n', "log.level = 'LOUD': "),
        ('[cluster]\nid = "a b"\n' + NODE, "cluster.id = 'a b': must be 1 to 32 letters, digits, - or _"),
        (CLUSTER + NODE.replace("n1", "../n1"), "nodes[0].name = '../n1': must be 1 to 32 letters, digits, - or _"),
    ],
)  # fmt: skip
def test_invalid_key_or_type_is_reported_with_its_dotted_name(refusal, text, expected):
    assert expected in refusal(text)


def test_a_long_value_is_shortened_in_the_message(refusal):
    reported = refusal('[cluster]\nid = "' + "x" * 10_000 + '"\n' + NODE)
    assert len(reported) < 200


# --- addresses ------------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("address", "expected"),
    [
        ("127.0.0.1", "must be host:port"),
        (":7101", "must be host:port"),
        ("127.0.0.1:", "'nothing' is not a valid port"),
        ("127.0.0.1:0", "'0' is not a valid port; use 1 to 65535"),
        ("127.0.0.1:65536", "'65536' is not a valid port"),
        ("127.0.0.1:７１０１", "is not a valid port"),
        ("127.0.0.1:-1", "'-1' is not a valid port"),
        ("127.0.0.999:7101", "'127.0.0.999' is not a host name or IP address"),
        ("::1:7101", "IPv6 addresses need brackets"),
        ("[127.0.0.1]:7101", "IPv6 addresses need brackets, and other hosts must not have them"),
        ("[::zz]:7101", "is not a host name or IP address"),
        ("a_b:7101", "is not a host name or IP address"),
        ("http://127.0.0.1:7101", "is not a host name or IP address"),
        ("0.0.0.0:7101", "other machines cannot connect to 0.0.0.0"),
    ],
)
def test_invalid_address_is_rejected(refusal, address, expected):
    text = CLUSTER + NODE.replace("127.0.0.1:8101", address)
    assert refusal(text).startswith(f"nodes[0].api = {address!r}: ")
    assert expected in refusal(text)


def test_address_is_a_string_with_host_and_port():
    assert (Address("127.0.0.1:7101"), Address("[::1]:80").host, Address("localhost:80").port) == (
        "127.0.0.1:7101",
        "::1",
        80,
    )
    assert Address("127.9.9.9:1").is_loopback
    assert Address("[::1]:1").is_loopback
    assert not Address("10.0.0.1:1").is_loopback
    assert not Address("localhost:1").is_loopback


@pytest.mark.parametrize("host", ["10.0.0.1", "[2001:db8::1]"])
def test_non_loopback_raft_address_needs_mutual_tls(refusal, write, host):
    text = CLUSTER + NODE.replace("127.0.0.1:7101", f"{host}:7101")
    assert load_config(write(text), {}).nodes[0].raft.port == 7101
    reported = refusal(text + '[tls]\nlinks = "plain"\n')
    assert reported.startswith(f"nodes[0].raft = '{host}:7101': with [tls] links = \"plain\" anyone who can reach")
    assert 'links = "mutual" and `qaexchange init`' in reported


@pytest.mark.parametrize("host", ["localhost", "n1.example.com"])
def test_raft_host_name_needs_mutual_tls(write, refusal, host):
    text = CLUSTER + NODE.replace("127.0.0.1:7101", f"{host}:7101")
    assert load_config(write(text), {}).members("n1")[0].host == host
    reported = refusal(text + '[tls]\nlinks = "plain"\n')
    assert reported.startswith(f"nodes[0].raft = '{host}:7101': with [tls] links = \"plain\" anyone who can reach")


def test_bind_and_advertised_addresses_may_differ(write, refusal):
    plain = load_config(write(CLUSTER + NODE), {}).nodes[0]
    assert (plain.raft_bind, plain.api_bind, plain.is_public) == (plain.raft, plain.api, False)
    text = CLUSTER + NODE + 'raft_listen = "0.0.0.0:7101"\napi_listen = "[::]:80"\n'
    config = load_config(write(text), {})
    node = config.nodes[0]
    assert (node.raft_bind.host, node.api_bind.host, node.api_bind.port) == ("0.0.0.0", "::", 80)
    assert (node.raft.host, node.api_url, node.is_public) == ("127.0.0.1", f"http://{node.api}", True)
    assert config.members("n1")[0].host == "127.0.0.1"
    assert "nodes[0].api_listen = '0.0.0.0:7101': Raft and the API cannot listen on the same port" in refusal(
        text.replace("[::]:80", "0.0.0.0:7101")
    )
    reported = refusal(text + '[tls]\nlinks = "plain"\n')
    assert reported.startswith("nodes[0].raft_listen = '0.0.0.0:7101': with [tls] links = \"plain\"")
    assert "other machines cannot connect to" in refusal(CLUSTER + NODE.replace("127.0.0.1:7101", "0.0.0.0:7101"))


def test_peer_connections_default_to_mutual_tls(write, refusal):
    assert load_config(write(CLUSTER + NODE), {}).tls.links == "mutual"
    assert load_config(write(CLUSTER + NODE + "[tls]\n"), {}).tls.links == "mutual"
    assert load_config(write(CLUSTER + NODE + '[tls]\nlinks = "plain"\n'), {}).tls.links == "plain"
    assert refusal(CLUSTER + NODE + '[tls]\nlinks = "none"\n').startswith("tls.links = 'none': ")
    assert load_config(CHECKOUT_CONFIG, {}).tls.links == "mutual"


@pytest.mark.parametrize(
    ("change", "expected"),
    [
        (
            ('"127.0.0.1:7102"', '"127.0.0.1:7101"'),
            "nodes[1].raft = '127.0.0.1:7101': is already used by nodes[0].raft",
        ),
        (('"127.0.0.1:8102"', '"127.0.0.1:8101"'), "nodes[1].api = '127.0.0.1:8101': is already used by nodes[0].api"),
        (('"127.0.0.1:8103"', '"127.0.0.1:7101"'), "nodes[2].api = '127.0.0.1:7101': is already used by nodes[0].raft"),
        (('"127.0.0.1:8103"', '"localhost:8101"'), "nodes[2].api = 'localhost:8101': is already used by nodes[0].api"),
        (('"n2"', '"n1"'), "nodes[1].name = 'n1': is already the name of nodes[0]"),
        (('"n2"', '"N1"'), "nodes[1].name = 'N1': is already the name of nodes[0]"),
        (('"n2"', '"CA"'), "nodes[1].name = 'CA': is reserved for the CA's files"),
        (('"n2"', '"secrets"'), "nodes[1].name = 'secrets': is reserved for the secrets directory"),
    ],
)
def test_duplicate_or_reserved_name_or_address_is_rejected(refusal, change, expected):
    assert expected in refusal(CLUSTER + nodes(3).replace(*change))


def test_same_port_on_different_hosts_is_allowed(write):
    text = CLUSTER + nodes(3).replace("127.0.0.1:7102", "127.0.0.2:7101")
    assert load_config(write(text), {}).nodes[1].raft.host == "127.0.0.2"


# --- contradictions -------------------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("count", "expected"),
    [
        (2, "nodes = 2 tables: 2 nodes need 2 for a majority, so the cluster stops when either fails; use 1 or 3"),
        (
            4,
            "nodes = 4 tables: 4 nodes need 3 for a majority, so the cluster stops when 2 fail, just as with 3 nodes; "
            "use 3 or 5",
        ),
        (6, "6 nodes need 4 for a majority, so the cluster stops when 3 fail, just as with 5 nodes; use 5 or 7"),
        (9, "every commit would wait for 5 of them; use 3, 5 or 7"),
    ],
)
def test_even_or_too_large_cluster_is_rejected(refusal, count, expected):
    assert expected in refusal(CLUSTER + nodes(count))


@pytest.mark.parametrize("count", [1, 3, 5, 7])
def test_an_odd_cluster_is_accepted(write, count):
    assert len(load_config(write(CLUSTER + nodes(count)), {}).founders) == count


@pytest.mark.parametrize(
    ("raft", "expected"),
    [
        ("heartbeat_ms = 100", "raft.election_min_ms = 300: with heartbeat_ms = 100"),
        ("election_max_ms = 310", "raft.election_max_ms = 310: with election_min_ms = 300"),
        ("election_max_ms = 200", "raft.election_max_ms = 200: with election_min_ms = 300"),
        ("submit_timeout_ms = 400", "raft.submit_timeout_ms = 400: would expire before an election can finish"),
        ("election_max_ms = 4000", "raise submit_timeout_ms to 4000 or more"),
        ("waiting_commands_max = 100", "raft.waiting_commands_max = 100: cannot fill one entry"),
    ],
)
def test_inconsistent_raft_settings_are_rejected(refusal, raft, expected):
    assert expected in refusal(CLUSTER + NODE + f"[raft]\n{raft}\n")


@pytest.mark.parametrize(
    "origin", ["*", "trade.example.com", "https://a.example/", "ftp://a", "https://u@a", "https://a:99999", "https://"]
)
def test_invalid_origin_is_rejected(refusal, origin):
    reported = refusal(CLUSTER + NODE + f'[api]\nallowed_origins = ["https://ok.example", "{origin}"]\n')
    assert reported.startswith(f"api.allowed_origins[1] = {origin!r}: ")


@pytest.mark.parametrize(
    ("tls", "expected"),
    [
        ('certificate = "a.pem"', "tls.certificate = 'a.pem': has no effect on plain HTTP; add clients = \"tls\""),
        (
            'clients = "tls"\ncertificate = "a.pem"',
            "tls.certificate = 'a.pem': key is missing; set both TLS settings or neither",
        ),
        ('clients = "tls"\nauthority = "a.pem"', "tls.authority = 'a.pem': certificate is missing"),
    ],
)
def test_incomplete_tls_settings_are_rejected(refusal, tls, expected):
    assert expected in refusal(CLUSTER + NODE + f"[tls]\n{tls}\n")


def test_an_origin_may_have_a_port(write):
    text = CLUSTER + NODE + '[api]\nallowed_origins = ["http://localhost:3000", "http://[::1]:3000"]\n'
    assert load_config(write(text), {}).api.allowed_origins == ("http://localhost:3000", "http://[::1]:3000")


def test_a_setting_that_takes_a_word_or_a_boolean_lists_both(refusal):
    reported = refusal(CLUSTER + NODE + '[products]\nall = "yes"\n')
    assert "products.all = 'yes': must be one of new_exchange, true or false (without quotes)" in reported


def test_invalid_log_level_variable_is_named(refusal):
    reported = refusal(CLUSTER + NODE, {"QAEXCHANGE_LOG_LEVEL": "loud"})
    assert reported == "QAEXCHANGE_LOG_LEVEL = 'loud': must be one of DEBUG, INFO, WARNING, ERROR"


# --- instruments ----------------------------------------------------------------------------------------------------

INSTRUMENT = {
    "instrument_id": '"SHFE.cu2701"',
    "name": '"copper"',
    "product": '"cu"',
    "volume_multiple": "5",
    "price_tick": "10",
    "pre_settlement": "70000",
    "margin_long_amount": "35000",
    "margin_short_amount": "35000",
}


def instrument(**terms: str | None) -> str:
    merged = {key: value for key, value in {**INSTRUMENT, **terms}.items() if value is not None}
    return "[[instruments]]\n" + "".join(f"{key} = {value}\n" for key, value in merged.items())


@pytest.fixture
def listed(write):
    def listed(**terms: str | None):
        return load_config(write(CLUSTER + NODE + instrument(**terms)), {}).instruments[0].command()

    return listed


HERE = "instruments[0] (SHFE.cu2701)."


@pytest.mark.parametrize(
    ("terms", "expected"),
    [
        ({"pre_settlement": "70001"}, f"{HERE}pre_settlement = 70001: not a multiple of price_tick = 10"),
        ({"pre_settlement": "70001"}, "the nearest valid prices are 70000 and 70010"),
        ({"pre_settlement": "70000.5"}, "not a multiple of price_tick = 10"),
        ({"pre_settlement": "0"}, f"{HERE}pre_settlement = 0: must be 1 to 1000000000 times the tick size"),
        ({"pre_settlement": "-10"}, f"{HERE}pre_settlement = -10: must be 1 to"),
        ({"pre_settlement": "nan"}, "instruments[0].pre_settlement = NaN: expected a finite number"),
        ({"pre_settlement": "inf"}, "instruments[0].pre_settlement = Infinity: expected a finite number"),
        ({"pre_settlement": "1e999999"}, "more than 20 digits"),
        ({"pre_settlement": '"70000"'}, "instruments[0].pre_settlement = '70000': expected a number, got str"),
        ({"pre_settlement": "true"}, "instruments[0].pre_settlement = true: expected a number, got bool"),
        ({"price_tick": "0"}, f"{HERE}price_tick = 0: must be above 0"),
        ({"price_tick": "-0.2"}, f"{HERE}price_tick = -0.2: must not be negative"),
        ({"price_tick": "0.00005"}, f"{HERE}price_tick = 0.00005: must be a multiple of 0.0001"),
        ({"limit_rate": "0"}, f"{HERE}limit_rate = 0: must be above 0 and below 1"),
        ({"limit_rate": "1"}, f"{HERE}limit_rate = 1: must be above 0 and below 1"),
        ({"limit_rate": "0.0000000001"}, f"{HERE}limit_rate = 0.0000000001: has more than 9 decimals"),
        ({"volume_min": "10", "volume_max": "9"}, f"{HERE}volume_max = 9: below volume_min = 10"),
        ({"volume_min": "0"}, "instruments[0].volume_min = 0: must be >= 1"),
        ({"volume_max": "1000001"}, "instruments[0].volume_max = 1000001: must be <= 1000000"),
        ({"volume_multiple": "0"}, "instruments[0].volume_multiple = 0: must be >= 1"),
        ({"product": '"xx"', "margin_long_amount": None}, "margin_long_rate = (missing): set the margin of a long lot"),
        (
            {"product": '"xx"', "margin_short_amount": None},
            "margin_short_rate = (missing): set the margin of a short lot",
        ),
        ({"margin_long_rate": "1.2"}, f"{HERE}margin_long_rate = 1.2: must be between 0 and 1"),
        ({"margin_long_rate": "-0.1"}, f"{HERE}margin_long_rate = -0.1: must be between 0 and 1"),
        ({"open_rate": "0.0000230001234"}, f"{HERE}open_rate = 0.0000230001234: has more than 9 decimals"),
        ({"open_amount": "17.50001"}, f"{HERE}open_amount = 17.50001: must be a multiple of 0.0001"),
        ({"close_amount": "-1"}, f"{HERE}close_amount = -1: must not be negative"),
        ({"close_today_amount": "1e14"}, f"{HERE}close_today_amount = 100000000000000: must be at most 10000000000000"),
        ({"price_band_rate": "1.5"}, f"{HERE}price_band_rate = 1.5: must be between 0 and 1"),
        ({"instrument_id": '"cu2701"'}, "instruments[0].instrument_id = 'cu2701': must be EXCHANGE.code, like SHFE"),
        ({"instrument_id": '"SHFE.cu 2701"'}, "must be EXCHANGE.code"),
        ({"product": '"c u"'}, "instruments[0].product = 'c u': must be 1 to 16 letters or digits, like cu"),
        ({"name": '""'}, "instruments[0].name = '': "),
        ({"margin_rule": '"max"'}, "instruments[0].margin_rule = 'max': "),
        ({"tick": "10"}, "instruments[0].tick = 10: unknown key; did you mean price_tick?"),
    ],
)  # fmt: skip
def test_invalid_instrument_terms_are_rejected(refusal, terms, expected):
    assert expected in refusal(CLUSTER + NODE + instrument(**terms))


def test_duplicate_instrument_is_rejected(refusal):
    reported = refusal(CLUSTER + NODE + instrument() + instrument())
    assert reported == "instruments[1].instrument_id = 'SHFE.cu2701': duplicates instruments[0]"


def test_lot_above_the_maximum_order_value_is_rejected(refusal):
    terms = {"volume_multiple": "1000000", "pre_settlement": "1000000000", "price_tick": "10"}
    assert "one lot is worth more than the maximum order value" in refusal(CLUSTER + NODE + instrument(**terms))


def test_decimals_are_exact(listed):
    terms = listed(price_tick="0.2", pre_settlement="3800.2", open_rate="0.000023001", margin_long_amount="0.0001")
    assert (terms.tick_units, terms.pre_settlement_ticks) == (2_000, 19_001)
    assert (terms.open_rate, terms.margin_long_amount) == (23_001, 1)


def test_a_limit_rate_is_rounded_inwards_to_the_tick(listed):
    terms = listed(price_tick="0.2", pre_settlement="100.2", limit_rate="0.1")  # 90.18 to 110.22
    lower, upper = price_limits(terms, terms.pre_settlement_ticks)
    assert Decimal(lower) * Decimal("0.2") == Decimal("90.2")
    assert Decimal(upper) * Decimal("0.2") == Decimal("110.2")


def test_margin_may_have_both_rate_and_amount(listed):
    terms = listed(margin_long_rate="0.05", margin_rule='"sum"')
    assert (terms.margin_long_rate, terms.margin_long_amount, terms.margin_rule) == (50_000_000, 350_000_000, 1)


# --- the market -----------------------------------------------------------------------------------------------------


def market(write, text: str):
    return load_config(write(CLUSTER + NODE + text), {}).market_commands()


def test_price_band_is_set_only_if_configured(write):
    entries = instrument(price_band_rate="0.02") + instrument(instrument_id='"SHFE.cu2702"')
    assert market(write, entries)[2:] == [SetPriceBand("SHFE.cu2701", 20_000_000)]


def test_the_local_market_trades_around_the_clock():
    config = load_config(CHECKOUT_CONFIG, {})
    assert [type(command) for command in config.market_commands()] == [ListInstrument]
    assert {each.calendar for each in (*config.instruments, *config.contracts)} == {""}


def test_calendars_are_created_before_their_instruments(write):
    entries = "".join(
        f'[[instruments]]\ninstrument_id = "SHFE.{code}"\nproduct = "{code[:2]}"\npre_settlement = 1000\n'
        f'sessions = "{sessions}"\n'
        for code, sessions in (
            ("au2706", "product"),
            ("cu2706", "SHFE.day"),
            ("ag2706", "product"),
            ("zn2706", "always"),
        )
    )
    commands = market(write, "[market]\nholidays = [2027-02-08, 2027-01-01]\n" + entries)
    assert [c.calendar_id for c in commands[:2]] == ["SHFE.0230", "SHFE.day"]
    assert [c.instrument_id for c in commands[2:]] == ["SHFE.au2706", "SHFE.cu2706", "SHFE.ag2706", "SHFE.zn2706"]
    assert all(calendar.holidays == [20270101, 20270208] for calendar in commands[:2])


def test_published_holidays_are_opt_in(write):
    months = '[[contracts]]\nexchange = "SHFE"\nproduct = "cu"\npre_settlement = 70000\nsessions = "product"\n'
    (plain,) = market(write, "[market]\nholidays = [2027-01-01]\n" + months)
    (published,) = market(write, "[market]\nholidays = [2027-01-01]\npublished_holidays = true\n" + months)
    assert (plain.calendar_id, plain.holidays) == ("SHFE.01", [20270101])
    assert {20260223, 20261007, 20270101} <= set(published.holidays)


def contracts(**terms: str) -> str:
    given = {"exchange": '"SHFE"', "product": '"cu"', "pre_settlement": "70000"} | terms
    return "[[contracts]]\n" + "".join(f"{key} = {value}\n" for key, value in given.items())


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (contracts(exchange='"shfe"'), "contracts[0].exchange = 'shfe': must be 2 to 8 capital letters, like SHFE"),
        (contracts(pre_settlement="70005"), "contracts[0] (SHFE.cu).pre_settlement = 70005: not a multiple of price"),
        (contracts(sessions='"DCE.day"'), "contracts[0] (SHFE.cu).sessions = 'DCE.day': is not a calendar of SHFE"),
        (contracts(nearest="0"), "contracts[0].nearest = 0: must be >= 1"),
        (contracts(months="[13]"), "contracts[0].months[0] = 13: must be <= 12"),
        (
            contracts(exchange='"DCE"', product='"bb"'),
            "contracts[0] (DCE.bb).months = (missing): the product table has no months for DCE.bb",
        ),
        (
            contracts(product='"xx"', months="[3]"),
            "(SHFE.xx).last_trading_day = (missing): the product table has no rule",
        ),
        (contracts(last_trading_day='"someday"'), "contracts[0].last_trading_day = 'someday': "),
        (contracts(expiry_day="2027-01-15"), "contracts[0].expiry_day = 2027-01-15: unknown key; valid keys: "),
        (contracts() + contracts(), "contracts[1].product = 'cu': duplicates contracts[0]"),
    ],
)
def test_invalid_contracts_are_rejected(refusal, text, expected):
    assert expected in refusal(CLUSTER + NODE + text)


def test_listing_and_expiry_days_are_dates(listed):
    terms = listed(listing_day="2026-01-16", expiry_day="2027-01-15")
    assert (terms.listing_day, terms.expiry_day) == (20260116, 20270115)


def test_market_orders_have_their_own_volume_limit(listed):
    assert listed(market_volume_max="30").market_volume_max == 30


def test_instrument_rules_are_set_by_name(listed):
    terms = listed(auction_rule='"middle"', settlement_rule='"last_price"', instrument_class='"bond_future"')
    assert (terms.auction_rule, terms.settlement_rule, terms.instrument_class) == (1, 2, 2)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("[market]\nholidays = [20270101]\n", "market.holidays[0] = 20270101: "),
        ('[market]\nholidays = ["new year"]\n', "market.holidays[0] = 'new year': "),
        ("[market]\nholiday = []\n", "market.holiday = []: unknown key; did you mean holidays?"),
        (instrument(expiry_day="20270115"), "instruments[0].expiry_day = 20270115: expected"),
        (instrument(listing_day="2027-01-15", expiry_day="2027-01-14"), f"{HERE}expiry_day = 2027-01-14: before"),
        (instrument(market_volume_max="501"), f"{HERE}market_volume_max = 501: must be 0 or volume_min = 1 to"),
        (
            instrument(sessions='"CFFEX.index"'),
            f"{HERE}sessions = 'CFFEX.index': is not a calendar of SHFE; use always",
        ),
        (instrument(product='"xx"', price_tick=None), f"{HERE}price_tick = (missing): the product table has no xx"),
        (instrument(product='"xx"', volume_multiple=None), f"{HERE}volume_multiple = (missing): the product table"),
        (instrument(product='"xx"', name=None), f"{HERE}name = (missing): the product table has no xx of SHFE, so set"),
        (instrument(open_amount="10000001"), f"{HERE}open_amount = 10000001: open_amount 10000001 is not in [0, "),
        (instrument(name='"a\\u0007"'), f"{HERE}name = a\a: name 'a\\x07' must be 1 to 64 characters"),
        (instrument(auction_rule='"best"'), "instruments[0].auction_rule = 'best': "),
    ],
)  # fmt: skip
def test_terms_that_the_exchange_would_reject_fail_at_load_time(refusal, text, expected):
    assert expected in refusal(CLUSTER + NODE + text)


def test_low_disk_threshold_must_not_be_below_the_full_one(write, refusal) -> None:
    def disk(text: str) -> tuple[int, int]:
        found = load_config(write(f"{CLUSTER}{NODE}[disk]\n{text}"), {}).disk
        return found.low_megabytes, found.full_megabytes

    assert disk("") == (2_048, 256) and disk("low_megabytes = 0\nfull_megabytes = 0") == (0, 0)
    reported = refusal(f"{CLUSTER}{NODE}[disk]\nlow_megabytes = 100")
    assert reported.startswith("disk.low_megabytes = 100: gives no warning before orders are rejected; use more than")
