"""Reads bench/benchmarks.ini. BENCHMARKS maps each name to its fields, in the order of the file."""

from configparser import ConfigParser
from pathlib import Path

_parser = ConfigParser(delimiters=[" = "], interpolation=None)
_parser.optionxform = str  # keys are case-sensitive, as in bench/run
_parser.read_string(Path(__file__).with_name("benchmarks.ini").read_text(), "bench/benchmarks.ini")
BENCHMARKS = {name: dict(_parser[name]) for name in _parser.sections()}
