"""Margins below the largest daily move: `status` warns, and `margins_cover_a_day` rejects them."""

from __future__ import annotations

from pathlib import Path

import httpx
import pytest

from api.operations.queries import risk_warnings
from node.exchange.types import Role
from node.host.config.loader import load_config
from node.host.errors import ConfigError
from node.host.security.secrets import ADMIN_USERNAME
from node.ops.local.cluster import LocalCluster
from tests.api.conftest import node  # noqa: F401 (a fixture)
from tests.api.exchange import COPPER, INDEX_FUTURE, Node, client
from tests.node.cli.test_client_commands import Type, typed  # noqa: F401 (a fixture)
from tests.node.host.config.test_loader import CLUSTER, NODE

SILVER = "SHFE.ag2712"
TERMS = {"pre_settlement": 5_000, "limit_up_rate": 0.2, "limit_down_rate": 0.2}
THIN = "a long lot has a margin of 7500 and can lose 15000 in a day; market.margins_cover_a_day forbids this"
CREATE = "/admin/instrument/create"


@pytest.mark.integration
async def test_status_warns_about_thin_margins_until_delisting(
    typed: Type,  # noqa: F811
    node: Node,  # noqa: F811
    monkeypatch: pytest.MonkeyPatch,
    tmp_path: Path,
) -> None:
    file = tmp_path / "cluster.toml"
    file.write_text(file.read_text().replace('id = "t"', 'id = "test"'))  # `status` checks the cluster id
    monkeypatch.setattr(risk_warnings, "MARGINS_EVERY_S", 0.0)
    root, _ = await node.add_trader("root", role=Role.ADMIN, cash=0)
    async with client(node, root) as office:
        for listed in (COPPER, INDEX_FUTURE.instrument_id):
            assert (await office.delete(f"/admin/instrument/{listed}")).status_code == 200
        await office.post(CREATE, json={"instrument_id": SILVER, "margin_rate": 0.2, **TERMS})
        assert "a day's move" not in await typed("status")
        await office.put(f"/admin/instrument/{SILVER}", json={"margin_rate": 0.1})
        await typed("status", says=f"a day's move can exceed the margin of {SILVER}, which can leave accounts in debt")
        for month in range(1, 5):
            await office.post(CREATE, json={"instrument_id": f"SHFE.ag280{month}", "margin_rate": 0.1, **TERMS})
        await typed("status", says=f"{SILVER}, SHFE.ag2801, SHFE.ag2802 and 2 more, which")
        await office.delete(f"/admin/instrument/{SILVER}")
        await typed("status", says="of SHFE.ag2801, SHFE.ag2802, SHFE.ag2803 and 1 more, which")


async def test_api_rejects_thin_margins_if_configured(node: Node) -> None:  # noqa: F811
    object.__setattr__(node.context.policy, "margins_cover_a_day", True)
    root, _ = await node.add_trader("root", role=Role.ADMIN, cash=0)
    async with client(node, root) as office:
        refused = await office.post(CREATE, json={"instrument_id": SILVER, "margin_rate": 0.1, **TERMS})
        assert refused.status_code == 400 and THIN in refused.text and SILVER not in node.machine.instruments
        assert (await office.post(CREATE, json={"instrument_id": SILVER, "margin_rate": 0.2, **TERMS})).is_success
        terms = node.machine.instruments[SILVER].terms
        for change in ({"margin_rate": 0.1}, {"limit_up_rate": 0.3}):
            refused = await office.put(f"/admin/instrument/{SILVER}", json=change)
            assert refused.status_code == 400 and "margins_cover_a_day" in refused.text
        assert node.machine.instruments[SILVER].terms == terms


@pytest.mark.integration
async def test_node_reads_margins_cover_a_day_from_its_file(tmp_path: Path) -> None:
    async with LocalCluster.temporary(tmp_path, 1, instruments=[], market={"margins_cover_a_day": True}) as cluster:
        await cluster.wait_until_ready()
        async with httpx.AsyncClient(base_url=cluster.config.nodes[0].api_url, trust_env=False, timeout=100) as office:
            login = {"username": ADMIN_USERNAME, "password": cluster.administrator_password}
            token = (await office.post("/api/auth/login", json=login)).json()["data"]["token"]
            office.headers["Authorization"] = f"Bearer {token}"
            refused = await office.post(CREATE, json={"instrument_id": SILVER, "margin_rate": 0.1, **TERMS})
    assert refused.status_code == 400 and THIN in refused.text


@pytest.mark.parametrize(
    "table",
    [f'[[instruments]]\ninstrument_id = "{SILVER}"\n', '[[contracts]]\nexchange = "SHFE"\n'],
    ids=["one", "months"],
)
def test_configuration_with_thin_margins_is_rejected_if_configured(tmp_path: Path, table: str) -> None:
    def load(covered: str, rate: float) -> None:
        terms = f'product = "ag"\npre_settlement = 5000\nlimit_rate = 0.2\nmargin_long_rate = {rate}\n'
        path = tmp_path / "cluster.toml"
        path.write_text(f"{CLUSTER}{NODE}[market]\n{covered}\n{table}{terms}margin_short_rate = 0.2\n")
        load_config(path, {})

    load("", 0.1)
    load("margins_cover_a_day = true", 0.2)
    with pytest.raises(ConfigError, match=f"margin_long_rate = 0.1: {THIN}"):
        load("margins_cover_a_day = true", 0.1)
