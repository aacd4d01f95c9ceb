"""The cases that the gate chooses."""

import itertools
import runpy

import pytest
from scratch_checkout import ROOT

sample = runpy.run_path(str(ROOT / "e2e/python/weirkit/sampling.py"))["sample"]


def test_consecutive_seeds_try_each_case_once_and_in_order(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("WEIR_DEPTH", "gate")
    for count, parts in itertools.product(range(1, 20), range(1, 8)):
        tried = []
        for seed in range(1000, 1000 + min(count, parts)):
            monkeypatch.setenv("WEIR_SEED", str(seed))
            chosen = sample(range(count), parts)
            assert chosen == sorted(chosen) != []
            tried += chosen
        assert sorted(tried) == list(range(count))


def test_other_runs_try_every_case(monkeypatch: pytest.MonkeyPatch) -> None:
    for depth in ("", "landing", "nightly"):
        monkeypatch.setenv("WEIR_DEPTH", depth)
        assert sample("abc", 3) == ["a", "b", "c"]
