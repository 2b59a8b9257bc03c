"""Benchmarks: one command per performance claim. See README.md."""
