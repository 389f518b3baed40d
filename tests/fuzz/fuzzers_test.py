"""Runs each libFuzzer program, starting from corpus/NAME and the inputs found by earlier runs."""

from pathlib import Path

import pytest

from harness.support import CLANG_BUILD, FULL, ROOT, build_with_clang, run, stress_seed

HERE = Path(__file__).resolve().parent
SECONDS = 200 if FULL else 20


@pytest.mark.full
@pytest.mark.parametrize("name", sorted(file.stem.removesuffix("_fuzz") for file in HERE.glob("*_fuzz.cc")))
def test_no_crash(name):
    build_with_clang(f"{name}_fuzz")
    corpus = ROOT / "build" / "fuzz-corpus" / name
    corpus.mkdir(parents=True, exist_ok=True)
    run(
        [
            CLANG_BUILD / "fuzz" / f"{name}_fuzz",
            f"-max_total_time={SECONDS}",
            "-timeout=10",
            "-rss_limit_mb=1024",
            "-malloc_limit_mb=256",
            f"-seed={stress_seed(1)}",
            f"-artifact_prefix={corpus}-",
            corpus,
            *HERE.glob(f"corpus/{name}"),
        ],
        env={"ASAN_SYMBOLIZER_PATH": "/usr/lib/llvm-19/bin/llvm-symbolizer"},
        timeout=SECONDS * 3 + 60,
    )
