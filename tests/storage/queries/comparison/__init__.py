"""Compares the answers to random SQL queries with those of DuckDB."""
