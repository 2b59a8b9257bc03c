"""Choose the contract for an order that names an instrument or only a product."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Final
from zlib import crc32

from api.base.errors import ApiError, Refused
from api.operations.queries import products
from api.operations.queries import state as queries_state
from node.exchange import rejects
from node.exchange.codec import encode_command
from node.exchange.commands import Command
from node.exchange.contracts.instruments import Instrument
from node.exchange.funds.ledger import Account
from node.exchange.limits.idempotency import Request
from node.exchange.machine import Machine

RETRY_CANDIDATES_MAX: Final = 36  # a retried order is compared with this many of a product's newest contracts


def command_for[C: Command](
    machine: Machine,
    account: Account,
    name: str,
    make: Callable[[Instrument], C],
    *,
    first: Request | None,
    closes: int = 0,
) -> C:
    """Build an order command for `name`, which is an instrument id or a product code. Raises ApiError.

    A retry (`first` is the stored result of its idempotency key) goes to the contract of the first attempt, even after
    a roll or an expiry, so that it returns the first result. Otherwise a product code stands for its main contract,
    except that an order that closes a long (`closes` 1) or a short position (-1) goes to the contract in which the
    account holds it.
    """
    contracts = queries_state.product_contracts(machine, name)
    if first is not None:
        original = first_attempt(first, contracts or queries_state.instruments_named(machine, name), make)
        if original is not None:
            return original
    if not contracts:
        return make(queries_state.instrument(machine, name, ended_codes=False))
    main = queries_state.instrument(machine, name)
    held = products.held(account, contracts, closes) if closes else []
    if not held or main in held:
        return make(main)
    if len(held) > 1:
        names = " and ".join(contract.instrument_id for contract in held)
        detail = f"instrument_id {name!r} is ambiguous: {account.account_id} holds {names}; name the one to close"
        raise Refused(rejects.INSTRUMENT_NOT_FOUND, detail, zh=f"账户持有品种 {name} 的多个合约，请指定要平仓的合约")
    return make(held[0])


def first_attempt[C: Command](
    first: Request, contracts: Sequence[Instrument], make: Callable[[Instrument], C]
) -> C | None:
    """Rebuild the command of a retried order whose name, such as a product code, can stand for several contracts.

    Try the newest of those contracts until the command's checksum equals the one stored for the `first` attempt.
    Return None if none matches.
    """
    for contract in reversed(contracts[-RETRY_CANDIDATES_MAX:]):
        with suppress(ApiError):  # the request is not valid for this contract
            command = make(contract)
            if crc32(encode_command(command)) == first.fingerprint:
                return command
    return None
