"""The list of suites, how they get their programs, and how the linters find their files."""

import re
from pathlib import Path

import pytest
from scratch_checkout import ROOT, Checkout

ROWS = [line.split() for line in (ROOT / ".ci/suites").read_text().splitlines() if line and not line.startswith("#")]
FULL = (ROOT / ".ci/full").read_text()
RUN_SCRIPTS = sorted([*ROOT.glob("e2e/*/run"), *ROOT.glob("e2e/*/*/run")])


@pytest.fixture
def checkout(tmp_path: Path) -> Checkout:
    checkout = Checkout(tmp_path, ".ci/run", ".ci/full", ".ci/suites", ".ci/sources", "e2e/programs.sh")
    checkout.script("bin/cargo", 'echo "cargo $*"')
    return checkout


def test_each_suite_is_listed_once_with_commands_and_a_description() -> None:
    names = [row[0] for row in ROWS]
    cases = re.findall(r"^  (\w[\w |-]*)\)", FULL.partition("\nrun_suite()")[2], re.MULTILINE)
    assert sorted(set(names)) == sorted(names) == sorted(" | ".join(cases).split(" | "))
    assert {script.parent.name for script in RUN_SCRIPTS} <= set(names)
    manual = (ROOT / "docs/internals/testing.md").read_text()
    assert [name for name, _, whole, *_ in ROWS if whole == "-" and f"`{name}`" not in manual] == []


def test_the_hosted_workflow_runs_what_a_landing_does() -> None:
    hosted = " ".join(re.findall(r"suites: (.*) }", (ROOT / ".github/workflows/ci.yml").read_text())).split()
    assert [name for name, depth, whole, *_ in ROWS if depth == "landing" and name not in hosted and whole not in hosted] == []


def test_a_depth_includes_the_earlier_ones_without_repeating_parts(checkout: Checkout) -> None:
    checkout.write(".ci/suites", "a landing -\nb gate -\nb-core landing b\nc nightly -")
    for depth, expected in {"landing": "a b-core", "gate": "a b", "": "a b c"}.items():
        assert checkout.run(f"WEIR_DEPTH={depth} .ci/full --list").split() == expected.split()


def test_a_landing_stops_at_the_first_failed_command(checkout: Checkout) -> None:
    checkout.write(".ci/suites", "format landing -\ntest landing -")
    assert "cargo test" in checkout.run(".ci/run")
    checkout.script("bin/cargo", '[ "$2" != --all ]')
    assert "=== test" not in checkout.run(".ci/run", 1)


def test_given_programs_are_never_built(checkout: Checkout) -> None:
    use = '. e2e/programs.sh; use_programs debug weir slow-links; echo "$WEIR $SLOW_LINKS"'
    assert "--workspace --bin weir --bin slow-links" in checkout.run(use)
    checkout.script("given/weir", "")
    assert "--workspace --bin slow-links" in checkout.run(f"WEIR=given/weir; {use}")
    assert "cannot run slow-links" in checkout.run(f"PROGRAMS=given; {use}", 1)
    checkout.script("given/slow-links", "")
    assert checkout.run(f"PROGRAMS=given WEIR=other; {use}") == f"{checkout.path}/given/weir {checkout.path}/given/slow-links\n"


def test_suites_build_only_through_use_programs_and_the_gate_provides_them_all() -> None:
    build = FULL.partition("\nbuild_programs()")[2].partition("\n}")[0]
    for script in [ROOT / ".ci/full", *RUN_SCRIPTS]:
        text = script.read_text()
        assert not re.search(r"cargo (build|run)", text), script
        used = " ".join(re.findall(r"use_programs \w+ ([\w -]+)", text)).split()
        assert set(used) <= set(re.findall(r"[\w-]+", build)), script


def test_linters_find_new_files_and_leave_out_exceptions(checkout: Checkout) -> None:
    for name in ("new/run", "new/old", "target/ignored"):
        checkout.script(name, "")
    checkout.write("new/tool", "#!/usr/bin/env python3")
    checkout.write("new/module.py", '"""\n#!/bin/sh\n"""')
    checkout.write(".ci/lint-exceptions", "# Older.\n\nnew/old")
    assert [name for name in checkout.run(".ci/sources shell").split() if name.startswith(("new", "target"))] == ["new/run"]
    assert checkout.run(".ci/sources python").split() == ["new/module.py", "new/tool"]
    checkout.write("new/module.js", "export {};")
    assert checkout.run(".ci/sources javascript").split() == ["new/module.js"]
    checkout.write("new/serve", "#!/usr/bin/env node")
    assert checkout.run(".ci/sources javascript").split() == ["new/module.js", "new/serve"]
    assert "does not exist" in checkout.run("rm new/old; .ci/sources shell", 1)


def test_the_build_strips_the_shipped_programs_and_the_counts_get_symbols(checkout: Checkout) -> None:
    checkout.write(".ci/suites", "counts gate -")
    for tool in ("make", "pkg-config"):
        checkout.script(f"bin/{tool}", "")
    checkout.script("bin/strip", 'echo stripped >"$2"')
    checkout.script("bin/cargo", 'mkdir -p target/{debug,release}; for word; do : >target/debug/"$word" >target/release/"$word"; done')
    checkout.script("release/compile", "echo symbols >target/weir-server; echo target")
    checkout.script("e2e/tools/benchmarks", 'cat "$PROGRAMS/weir-server"')
    assert "stripped" in checkout.run(".ci/full --build target/all; cat target/all/{weir-server,histories,links}")
    assert "symbols" in checkout.run("PROGRAMS=target/all .ci/full counts")
