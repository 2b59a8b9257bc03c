"""A cache of `Contract` values, rebuilt when an instrument's terms change."""

from __future__ import annotations

from api.socket_backend.values import Contract
from node.exchange.commands import ListInstrument, ModifyInstrument
from node.exchange.machine import Machine


class Contracts:
    def __init__(self, machine: Machine) -> None:
        self._machine = machine
        self._made: dict[str, Contract] = {}

    def of(self, instrument_id: str) -> Contract:
        """Return the contract specification of an instrument, whether it is listed or delisted."""
        instrument = self._machine.instruments[instrument_id]
        made = self._made.get(instrument_id)
        if made is None or made.terms is not instrument.terms:
            terms = instrument.terms
            assert isinstance(terms, ListInstrument | ModifyInstrument)  # terms are stored as the command that set them
            made = self._made[instrument_id] = Contract(
                instrument_id, instrument.exchange, instrument.code, instrument.tick_value, terms
            )
        return made
