"""Every FIX request finds its contract from the same fields."""

from __future__ import annotations

import pytest

from chaos.workload.fix_initiator import Field, now
from node.exchange.commands import PlaceOrder
from tests.api.exchange import COPPER, Node
from tests.api.fix.peer import Peer
from tests.node.exchange.driver import copper

FEBRUARY = "SHFE.cu2702"
BOOK: list[Field] = [(262, "m"), (263, 0), (264, 1), (267, 1), (269, 0)]


async def trader_in_both_months(node: Node) -> Peer:
    """Return a trader with a position and a live order in each month."""
    alice, (_, bob) = await Peer.trader(node), await node.add_trader("bob")
    await node.apply(copper(FEBRUARY))
    for instrument_id in (COPPER, FEBRUARY):
        await node.apply(PlaceOrder(bob, instrument_id, -1, 0, 1, 0, 7_000))
        await alice.order(instrument_id, (55, instrument_id), (38, 2))
        await alice.expect("8", (150, 0))
        await alice.expect("8", (150, "F"))
    return alice


@pytest.mark.parametrize(
    "month", [[(200, 202702)], [(48, "cu2702"), (22, 8)], [(454, 2), (455, "cu2702"), (456, 8), (455, "x"), (456, 1)]]
)
async def test_queries_select_the_contract_as_orders_do(node: Node, month: list[Field]) -> None:
    alice, fields = await trader_in_both_months(node), [(55, "cu"), *month]
    await alice.send("V", *BOOK, (146, 2), *fields, (55, "cu"))
    await alice.expect("W", (55, FEBRUARY))
    await alice.expect("W", (55, COPPER))
    await alice.send("e", (324, "s"), (263, 0), *fields)
    await alice.expect("f", (55, FEBRUARY))
    await alice.send("x", (320, "l"), (559, 0), *fields)
    await alice.expect("y", (146, 1), (55, FEBRUARY))
    await alice.send("AF", (584, "o"), (585, 1), *fields)
    await alice.expect("8", (911, 1), (55, FEBRUARY))
    await alice.send("AN", (710, "p"), (724, 0), (1, alice.account_id), *fields)
    await alice.expect("AO", (727, 1))
    await alice.expect("AP", (55, FEBRUARY))
    await alice.send("D", *alice.order_fields("new", (55, None)), *fields)
    await alice.expect("8", (150, 0), (55, FEBRUARY))


@pytest.mark.parametrize("other", [[(200, 202702)], [(207, "XDCE")], [(454, 1), (455, "cu2702"), (456, 8)]])
async def test_a_request_whose_fields_name_different_contracts_is_rejected(node: Node, other: list[Field]) -> None:
    alice, fields = await trader_in_both_months(node), [(55, COPPER), *other]
    requests: list[tuple[str, list[Field], str, Field]] = [
        ("V", [*BOOK, (146, 1)], "Y", (281, 0)),
        ("e", [(324, "s"), (263, 0)], "j", (380, 2)),
        ("AF", [(584, "o"), (585, 1)], "j", (380, 2)),
        ("AN", [(710, "p"), (724, 0), (1, alice.account_id)], "AO", (728, 1)),
        ("D", alice.order_fields("new", (55, None)), "8", (103, 1)),
    ]
    for kind, body, answer, reason in requests:
        await alice.send(kind, *body, *fields)
        assert f"does not match {COPPER}" in (await alice.expect(answer, reason))[58]
    await alice.send("x", (320, "l"), (559, 0), *fields)
    await alice.expect("y", (560, 2))


@pytest.mark.parametrize("symbol", ["CU2701", "shfe.cu2701", "CU"])
async def test_the_symbol_that_placed_an_order_also_replaces_and_cancels_it(node: Node, symbol: str) -> None:
    alice = await Peer.trader(node)
    await alice.order("a", (55, symbol))
    await alice.expect("8", (150, 0), (55, COPPER))
    await alice.order("b", (41, "a"), (55, symbol), (38, 2), kind="G")
    await alice.expect("8", (150, 5))
    await alice.order("c", (41, "b"), (55, symbol), kind="F")
    await alice.expect("8", (150, 4))


async def test_an_id_may_name_the_product_of_any_month(node: Node) -> None:
    alice = await trader_in_both_months(node)
    for symbol in (COPPER, FEBRUARY):
        await alice.order(f"new {symbol}", (55, symbol), (48, "cu"), (454, 1), (455, "SHFE.cu"))
        await alice.expect("8", (150, 0), (55, symbol))
    await alice.order("other", (48, "IF"))
    await alice.expect("8", (150, 8), (103, 1))


async def test_fields_that_fit_the_contract_are_accepted(node: Node) -> None:
    alice = await Peer.trader(node)
    await alice.order("a", (65, 2701), (100, "XSGE"), (231, "5.0"), (120, "CNY"), (167, "FUT"))
    await alice.expect("8", (150, 0), (55, COPPER))


@pytest.mark.parametrize(
    ("fields", "left"),
    [
        ([], []),
        ([(207, "XSGE"), (48, "cu"), (22, 8)], []),
        ([(65, "2701")], [FEBRUARY]),
        ([(200, 202702)], [COPPER]),
        ([(48, "cu2702"), (22, 8)], [COPPER]),
    ],
)
async def test_a_mass_cancel_covers_a_product_unless_a_field_names_a_month(node: Node, fields, left) -> None:
    alice = await trader_in_both_months(node)
    await alice.send("q", (11, "all"), (530, 1), (55, "cu"), *fields, (60, now()))
    for _ in range(2 - len(left)):
        await alice.expect("8", (150, 4))
    await alice.expect("r", (533, 2 - len(left)))
    assert [one.instrument.instrument_id for one in node.machine.accounts[alice.account_id].live.values()] == left
