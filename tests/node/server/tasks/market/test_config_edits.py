"""Warnings about edits of cluster.toml that an existing exchange does not follow."""

import re
import shlex
from types import SimpleNamespace
from unittest.mock import AsyncMock

import msgspec
import pytest
import trio
from msgspec.structs import replace

from api.base.schemas.admin import ModifyInstrument
from api.base.schemas.products import ModifyProduct
from api.operations.commands.admin import modify_instrument
from api.operations.commands.products import modify_product
from node.cli.markets.market import _terms
from node.exchange.commands import AdvanceClock, SetPriceBand, SetSchedule
from node.exchange.commands import ModifyProduct as ProductCommand
from node.exchange.levels.rules import NEWEST
from node.host.config import default
from node.host.config.loader import config_of
from node.host.security import certificates
from node.prices.playback import opening
from node.server.tasks.market.bootstrap import raise_rules_commands
from node.server.tasks.market.config_edits import FILE, ConfigEdits
from node.server.tasks.market.rollover import schedules_due
from tests.node.server.tasks.market.test_rollover import CLUSTER, COPPER, MEAL, Exchange

pytestmark = pytest.mark.integration

SILVER = '[[instruments]]\ninstrument_id = "SHFE.ag2712"\nproduct = "ag"\npre_settlement = 8000\n'


class Node(Exchange):
    def __init__(self, directory):
        super().__init__(directory, "", 2026_12_22)
        self.enter(*raise_rules_commands(self.machine, NEWEST.level))
        self.config.node_dir("n1").mkdir(parents=True)

    async def start(self, text, cluster=CLUSTER):
        machine, config = self.machine, config_of(self.config.path, cluster + text, {})
        self.config = config
        known = {*machine.calendars, *machine.instruments}
        commands = config.market_commands()
        self.enter(*(one for one in commands if (getattr(one, "calendar_id", "") or one.instrument_id) not in known))
        self.roll()
        self.enter(AdvanceClock(), *schedules_due(machine, config.contracts, config.holidays, self.now_ns))
        self.task = ConfigEdits(config, "n1", machine, SimpleNamespace(wall_ns=lambda: self.now_ns))
        await self.task.compare()
        return self.task.warnings()

    def modify(self, instrument_id, *terms):
        if months := [one for one in self.machine.instruments.values() if one.product_key == instrument_id]:
            body = msgspec.convert(_terms(terms), ModifyProduct, dec_hook=lambda kind, value: kind(value))
            self.enter(modify_product(self.machine, SimpleNamespace(user_id="U1"), months[0], body))
            return
        body = msgspec.convert(_terms(terms), ModifyInstrument, dec_hook=lambda kind, value: kind(value))
        self.enter(modify_instrument(SimpleNamespace(user_id="U1"), self.machine.instruments[instrument_id], body))

    async def follow(self, warning):
        """Run the commands that a warning gives."""
        for name, *options in map(shlex.split, re.findall(r"market modify (.*?) --as admin", warning)):
            if options[0] == "--reset":
                self.enter(ProductCommand(name, [], reset=options[1::2]))
            else:
                self.modify(name, *options[1::2])
        await self.task.refresh()

    def margins(self):
        """Return the long margin of each listed month, and of one that is listed now, in percent."""
        self.enter(replace(self.task.configured_terms("SHFE.cu"), instrument_id="SHFE.cu2812"))
        return {name: month.terms.margin_long_rate // 10**7 for name, month in self.machine.instruments.items()}


@pytest.fixture
def node(tmp_path):
    return Node(tmp_path)


@pytest.mark.parametrize(
    "edit",
    [
        'sessions = "product"', 'name = "my copper"', "limit_rate = 0.07", "open_amount = 3", "volume_max = 9",
        "margin_long_amount = 40000", "price_tick = 20", "volume_multiple = 10", 'trade_price = "median"',
        'instrument_class = "index_future"', 'last_trading_day = "2nd Friday"', "position_limit = 5",
        'auction_rule = "middle"', 'settlement_rule = "last_price"',
    ],
)  # fmt: skip
async def test_an_edit_is_reported_until_its_command_is_run(node, edit):
    assert await node.start(COPPER) == []
    (warning,) = await node.start(COPPER + edit)
    assert f"{edit.split()[0]} of SHFE.cu" in warning
    assert await node.start(COPPER + edit) == [warning]
    await node.follow(warning)
    assert node.task.warnings() == []
    assert await node.start(COPPER + edit) == []
    assert len(await node.start(COPPER)) == 1, "removing the key is an edit too"


async def test_the_command_for_an_edited_fee_keeps_its_other_part(node):
    await node.start(COPPER + "open_rate = 0.0001\nopen_amount = 2")
    (warning,) = await node.start(COPPER + "open_rate = 0.0001\nopen_amount = 3")
    await node.follow(warning)
    fees = {(month.terms.open_rate, month.terms.open_amount) for month in node.machine.instruments.values()}
    assert fees == {(100_000, 30_000)}


async def test_an_administrators_change_is_not_reported(node):
    await node.start(SILVER + "volume_max = 9")
    node.modify("SHFE.ag2712", "volume_max=20")
    assert await node.start(SILVER + "volume_max = 9") == []
    assert len(await node.start(SILVER + "volume_max = 30")) == 1
    node.modify("SHFE.ag2712", "volume_max=25")
    assert await node.start(SILVER + "volume_max = 30") == []
    (node.config.node_dir("n1") / FILE).write_text("damaged")
    assert await node.start(SILVER + "volume_max = 30") == []


async def test_an_administrators_band_is_not_reported_after_an_upgrade_or_a_restore(node):
    await node.start(SILVER + "price_band_rate = 0.02")
    node.enter(SetPriceBand("SHFE.ag2712", 50_000_000))
    (node.config.node_dir("n1") / FILE).unlink()
    assert await node.start(SILVER + "price_band_rate = 0.02") == []


async def test_a_band_in_a_new_table_for_a_listed_month_is_reported(node):
    await node.start(COPPER)
    table = '[[instruments]]\ninstrument_id = "SHFE.cu2701"\nproduct = "cu"\npre_settlement = 70000\n'
    (warning,) = await node.start(COPPER + table + "price_band_rate = 0.02")
    assert "market band SHFE.cu2701 0.02" in warning


async def test_an_edit_from_before_an_upgrade_is_reported(node):
    await node.start(COPPER)
    (node.config.node_dir("n1") / FILE).unlink()
    assert len(await node.start(COPPER + "volume_max = 9")) == 1
    assert await node.start(COPPER) == []


async def test_scheduled_margins_of_the_shipped_file_are_not_reported(node):
    text = default.path().read_text("utf-8")
    assert await node.start(text, "") == []
    for day in (2026_12_31, 2027_01_04, 2027_01_05):
        node.settle(day)
    assert node.machine.instruments["SHFE.cu2701"].terms.margin_long_rate > 100_000_000
    (node.config.node_dir("n1") / FILE).unlink()
    assert await node.start(text, "") == []


@pytest.mark.parametrize(
    ("before", "after", "advice", "lasts"),
    [
        (SILVER, SILVER + "price_band_rate = 0.02", "market band SHFE.ag2712 0.02", True),
        (MEAL, MEAL + "[market]\nholidays = [2027-04-05]", "market holidays cluster.toml", True),
        (MEAL + "[market]\nholidays = [2027-04-05]", MEAL, "/admin/calendar", False),
        (COPPER, COPPER.replace("70000", "80000"), "pre_settlement of SHFE.cu", False),
        (COPPER, COPPER + 'margin_rule = "sum"', "margin_rule of SHFE.cu", False),
        (COPPER, COPPER.replace("nearest = 2", "nearest = 1"), "`qaexchange market delist SHFE.cu2702 --as", False),
        (COPPER + SILVER, COPPER, "market delist SHFE.ag2712", False),
        (COPPER + "schedule = true", COPPER, "set schedule = false", False),
    ],
)
async def test_other_edits(node, before, after, advice, lasts):
    assert await node.start(before) == []
    (warning,) = await node.start(after)
    assert advice in warning
    assert await node.start(after) == [warning] * lasts


async def test_edits_that_take_effect_are_not_reported(node):
    await node.start(COPPER)
    assert await node.start(COPPER.replace("nearest = 2", "nearest = 3") + "schedule = true\n" + MEAL + SILVER) == []


async def test_a_new_address_is_not_reported_because_the_membership_follows_it(node):
    await node.start("")
    assert await node.start("", CLUSTER.replace("8101", "8201")) == []


async def test_a_name_that_the_certificate_lacks_is_reported(node):
    tls = '[tls]\nclients = "tls"\n'
    await node.start("")
    assert await node.start(tls) == []
    node.config.secrets_dir.mkdir(mode=0o700)
    certificates.initialise(node.config)
    (warning,) = await node.start(tls + 'names = ["exchange.example.com"]')
    assert "init --node n1" in warning


async def test_one_command_gives_all_months_their_new_hours(node):
    await node.start(COPPER)
    (warning,) = await node.start(COPPER + 'sessions = "product"')
    assert warning.endswith("run `qaexchange market modify SHFE.cu --term sessions=SHFE.01 --as admin`")


async def test_a_products_change_ends_the_warning_of_a_month_whose_schedule_is_stricter(node):
    await node.start(COPPER)
    node.enter(SetSchedule("SHFE.cu2701", [(2026_12_01, 2 * 10**8, 0, 0)]))
    (warning,) = await node.start(COPPER + "margin_long_rate = 0.15")
    assert "market modify SHFE.cu --term margin_long_rate=0.15" in warning
    node.modify("SHFE.cu", "margin_long_rate=0.15")
    await node.task.refresh()
    assert node.task.warnings() == []


async def test_the_advice_reaches_later_months_although_one_month_already_has_the_value(node):
    await node.start(COPPER)
    node.modify("SHFE.cu", "margin_long_rate=0.12")
    node.enter(SetSchedule("SHFE.cu2701", [(2026_12_01, 15 * 10**7, 0, 0)]))
    (warning,) = await node.start(COPPER + "margin_long_rate = 0.15")
    await node.follow(warning)
    assert node.task.warnings() == []
    assert set(node.margins().values()) == {15}


async def test_the_warning_lasts_while_a_products_change_overrides_the_edit(node):
    await node.start(COPPER)
    node.modify("SHFE.cu", "margin_long_rate=0.12")
    for month in ("SHFE.cu2701", "SHFE.cu2702"):
        node.modify(month, "margin_long_rate=0.15")
    (warning,) = await node.start(COPPER + "margin_long_rate = 0.15")
    assert "later months inherit" in warning
    assert await node.start(COPPER + "margin_long_rate = 0.15") == [warning]
    await node.follow(warning)
    assert node.task.warnings() == []
    assert set(node.margins().values()) == {15}


async def test_the_advice_spares_a_month_with_its_own_table(node):
    own = '[[instruments]]\ninstrument_id = "SHFE.cu2701"\nproduct = "cu"\npre_settlement = 70000\n'
    await node.start(own + COPPER)
    node.modify("SHFE.cu", "margin_long_rate=0.12")
    node.modify("SHFE.cu2701", "margin_long_rate=0.3")
    (warning,) = await node.start(own + COPPER + "margin_long_rate = 0.15")
    await node.follow(warning)
    assert node.task.warnings() == []
    assert node.margins() == {"SHFE.cu2701": 30, "SHFE.cu2702": 15, "SHFE.cu2812": 15}


async def test_a_products_change_is_not_reported_after_a_restore(node):
    await node.start(COPPER + "volume_max = 9")
    node.modify("SHFE.cu", "volume_max=20")
    (node.config.node_dir("n1") / FILE).unlink()
    assert await node.start(COPPER + "volume_max = 9") == []


async def test_a_new_exchange_of_up_play_is_compared_only_once_its_recording_has_started(node, autojump_clock):
    (node.config.data_dir / opening.FILE).touch()
    task = ConfigEdits(node.config, "n1", node.machine, SimpleNamespace(wall_ns=lambda: node.now_ns))
    task.compare = AsyncMock()
    async with trio.open_nursery() as nursery:
        nursery.start_soon(task.run, AsyncMock())
        await trio.sleep(10)
        task.compare.assert_not_awaited()
        node.machine.playback.recorded_time = True
    task.compare.assert_awaited_once()
