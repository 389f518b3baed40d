"""Servers, storage and fault injection that the tests share."""
