"""Translations between the exchange's objects and CTP's records. Nothing here does I/O."""
