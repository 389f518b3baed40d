"""Servers, storage and fault injection that tests, benchmarks and demos share. CONTRIBUTING.md has a guide."""
