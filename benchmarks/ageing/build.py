"""Write the directory of an exchange that has run for some days, until now.

    python -m benchmarks.ageing.build DIRECTORY --days 365

Every command passes through the state machine and the views of a node. All shipped products list, roll and expire
their months. Each contract gets 1,000 trades, and three of the 40 users are replaced each week. To save time, the
exchange settles once a week and stores no history rows; `benchmarks.old_exchange` has those.
"""

from __future__ import annotations

from node.host.native import loader

if __name__ == "__main__":
    loader.use()

import argparse
import gc
import sys
import time
from contextlib import closing
from pathlib import Path
from typing import Final

from benchmarks.old_exchange.directory import initialise, write_snapshots
from benchmarks.old_exchange.simulation import STUDENT_CASH, Simulation
from node.exchange import commands
from node.exchange.contracts.instruments import Instrument
from node.exchange.markets.snapshot_orders import TRADES_MAX
from node.exchange.types import MONEY_SCALE, InstrumentStatus, Offset, PriceType, TimeCondition, UserStatus
from node.history.store import DIRECTORY
from node.host.config import default as config_default
from node.host.config.loader import ClusterConfig, tables_of
from node.host.config.writer import to_toml
from node.ops.local.cluster import loopback_nodes
from node.views.tape import PUBLIC_TRADES_MAX
from storage.engine.lsm import Lsm

WEEK_NS: Final = 7 * 86_400 * 10**9
TRADES_PER_SNAPSHOT: Final = 4
USERS_PER_WEEK: Final = 3
TRADES_PER_USER: Final = 200


class Ageing(Simulation):
    def __init__(self, config: ClusterConfig, now_ns: int, password_hash: str) -> None:
        super().__init__(config, now_ns, password_hash)
        self.rows.last_index = sys.maxsize  # the node then builds no rows
        self._password_hash = password_hash
        self._traded: set[str] = set()  # contracts and accounts

    def run_week(self) -> None:
        end_ns = self.now_ns + WEEK_NS
        for _ in range(USERS_PER_WEEK):
            self._replace_user()
        self._trade_as_newcomers()
        self.now_ns = end_ns
        self._require([commands.AdvanceClock()])
        self.settle()
        self.trade_new_contracts()
        self.now_ns = end_ns

    def trade_new_contracts(self) -> None:
        new = [contract for contract in self._listed() if contract.instrument_id not in self._traded]
        self._traded.update(contract.instrument_id for contract in new)
        today = int(time.strftime("%Y%m%d"))
        # Large snapshots are quicker to apply, but their trades pack unusually well. Only past contracts get them.
        self._trade([contract for contract in new if contract.terms.expiry_day < today], TRADES_MAX)
        self._trade([contract for contract in new if contract.terms.expiry_day >= today], TRADES_PER_SNAPSHOT)

    def _trade(self, contracts: list[Instrument], per_snapshot: int) -> None:
        if not contracts:
            return
        for _ in range(0, PUBLIC_TRADES_MAX, per_snapshot):
            self.now_ns += self._rng.randrange(10**9)
            self._rng.shuffle(contracts)
            self._require([self._snapshot(contract, per_snapshot) for contract in contracts])

    def _listed(self) -> list[Instrument]:
        return [
            contract for contract in self.machine.instruments.values() if contract.status == InstrumentStatus.ACTIVE
        ]

    def _snapshot(self, contract: Instrument, count: int) -> commands.PlaySnapshot:
        number = 1 if contract.played is None else contract.played.number + 1
        middle = contract.pre_settlement_ticks
        random = self._rng.getrandbits
        trades = [(middle + random(3) - 4, 1 + random(5), 1 - 2 * random(1)) for _ in range(count)]
        bids = [(middle - 5, 10_000)]
        asks = [(middle + 5, 10_000)]
        return commands.PlaySnapshot(contract.instrument_id, number, bids, asks, trades, 1_000)

    def _replace_user(self) -> None:
        machine = self.machine
        leaving = machine.accounts[self._students.pop(0)]
        self._require([commands.Withdraw(leaving.account_id, leaving.withdrawable())])
        self._require([commands.CloseAccount(leaving.account_id)])
        self._require([commands.SetUserStatus(leaving.user.user_id, int(UserStatus.DELETED))])
        name = f"student{len(machine.users)}"
        self._require([commands.RegisterUser(name, self._password_hash)])
        self._require([commands.OpenAccount(next(reversed(machine.users)), name, 0)])
        self._students.append(next(reversed(machine.accounts)))
        self._require([commands.Deposit(self._students[-1], STUDENT_CASH * MONEY_SCALE)])

    def _trade_as_newcomers(self) -> None:
        contract = [month for month in self._listed() if month.instrument_id.startswith("DCE.m2")][-1]
        self._require([self._snapshot(contract, 0)])
        for account in self._students:
            if account in self._traded:
                continue
            self._traded.add(account)
            terms = 1, PriceType.MARKET, 0, TimeCondition.IOC
            buy = commands.PlaceOrder(account, contract.instrument_id, 1, Offset.OPEN, *terms)
            sell = commands.PlaceOrder(account, contract.instrument_id, -1, Offset.CLOSE, *terms)
            self._require([buy, sell] * (TRADES_PER_USER // 2))
            assert len(self.node.tape.fills(account)) == TRADES_PER_USER


def build(directory: Path, days: int) -> None:
    directory.mkdir(parents=True)
    tables = tables_of(config_default.path())
    tables["nodes"] = loopback_nodes(3)
    tables["demo"]["history_days"] = 0  # an old exchange generated its first charts long ago
    (directory / "cluster.toml").write_text(to_toml(tables))
    config, hashed = initialise(directory)

    weeks = round(days / 7)
    end_ns = time.time_ns() - 300 * 10**9  # leaves time for the last trades
    exchange = Ageing(config, end_ns - weeks * WEEK_NS, hashed)
    if weeks:
        exchange.trade_new_contracts()
        exchange.now_ns = end_ns - weeks * WEEK_NS
    for _ in range(weeks):
        exchange.run_week()

    for member in config.nodes:
        with closing(Lsm.open(config.node_dir(member.name) / DIRECTORY)) as history:
            history.apply(exchange.node.index, [])
            history.flush()
    write_snapshots(config, exchange.node)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("directory", type=Path)
    parser.add_argument("--days", type=int, default=30, help="its age, which is rounded to weeks")
    arguments = parser.parse_args()
    gc.disable()
    build(arguments.directory, arguments.days)


if __name__ == "__main__":
    main()
