""".ci/gate and release/publish, with two suites whose commands are in target/one and target/two."""

import json
from pathlib import Path

import pytest
from scratch_checkout import Checkout

FULL = """
case $1 in
--locks) cat target/locks ;;
--build) echo build >>target/calls && mkdir "$2" && echo program >"$2/weir" && chmod +x "$2/weir" ;;
*) echo "$1" >>target/calls && if [ -e "target/$1" ]; then . "target/$1"; fi ;;
esac"""
REPORT = "target/gate/report.json"
PUBLISH = f"release/publish {REPORT} target/out target/dist"
CHANGES = ["touch untracked", "git commit --allow-empty -m next", "echo other >target/gate/programs/weir"]


@pytest.fixture
def checkout(tmp_path: Path) -> Checkout:
    checkout = Checkout(tmp_path, ".ci/gate", "release/publish")
    checkout.script(".ci/full", FULL)
    checkout.write("target/locks", "one cargo\ntwo cargo")
    checkout.run("git add . && git commit -m first")
    return checkout


def calls(checkout: Checkout) -> str:
    return " ".join((checkout.path / "target/calls").read_text().split())


def results(checkout: Checkout, suite: str) -> list[str]:
    return [attempt["result"] for attempt in json.loads((checkout.path / REPORT).read_text())["suites"][suite]]


def test_continues_after_a_failure_and_resumes_without_hiding_it(checkout: Checkout) -> None:
    checkout.write("target/one", "exit 3")
    assert "exit status 3" in checkout.run(".ci/gate run", 1)
    report = checkout.run("rm target/one && .ci/gate run")
    assert calls(checkout) == "build one two one"
    assert results(checkout, "one") == ["failed", "passed"]
    assert "Attempted more than once: one." in report
    assert checkout.run("git rev-parse HEAD").strip() in report
    assert checkout.run("cd target/gate/programs && sha256sum weir") in report


def test_passes_once_all_parts_have_run(checkout: Checkout) -> None:
    assert "unknown suite" in checkout.run(".ci/gate run three", 1)
    checkout.run(".ci/gate run two")
    assert "not run" in checkout.run(".ci/gate report", 1)
    checkout.run(".ci/gate run one && .ci/gate report")
    assert calls(checkout) == "build two one"


@pytest.mark.parametrize(
    "line", ["skipped a test: it needs root", "NOT TESTED: disks", "skip  zones: one", "== 3 passed, 1 skipped in 0.1s ==", "ℹ skipped 2"]
)
def test_a_skipped_test_is_no_pass(checkout: Checkout, line: str) -> None:
    checkout.write("target/one", f"echo '{line}' >&2")
    checkout.write("target/two", "echo 'ℹ skipped 0'; echo 'test gaps_are_skipped ... ok'; echo 'skipped 1: no origin'")
    checkout.run(".ci/gate run", 1)
    assert results(checkout, "one") + results(checkout, "two") == ["skipped", "passed"]


def test_an_ignored_test_must_run_in_another_suite(checkout: Checkout) -> None:
    checkout.write("target/one", "echo 'test a::slow ... ignored, slow'; echo 'test a::forgotten ... ignored'")
    checkout.write("target/two", "echo 'test a::slow ... ok'")
    assert "the ignored tests a::forgotten." in checkout.run(".ci/gate run", 1)


@pytest.mark.parametrize("change", CHANGES)
def test_a_change_invalidates_earlier_results(checkout: Checkout, change: str) -> None:
    checkout.run(f".ci/gate run && {change}")
    checkout.run(".ci/gate report", 1)
    is_dirty = change == CHANGES[0]
    checkout.run(".ci/gate run", int(is_dirty))
    assert calls(checkout) == ("build one two" if is_dirty else "build one two build one two")


@pytest.mark.parametrize("event", [*CHANGES, "kill -KILL $PPID"])
def test_a_disturbed_suite_stays_unfinished(checkout: Checkout, event: str) -> None:
    checkout.write("target/one", event)
    checkout.run("! .ci/gate run")
    assert results(checkout, "one") + results(checkout, "two") == ["unfinished"]


def test_a_suite_that_hangs_fails(checkout: Checkout) -> None:
    checkout.write("target/one", "exec sleep 600")
    assert "stopped after" in checkout.run(".ci/gate run one --timeout 0.001", 1)


@pytest.mark.parametrize("locks", ["one -\ntwo -", "one cargo\ntwo cluster"])
def test_suites_without_a_common_lock_overlap(checkout: Checkout, locks: str) -> None:
    checkout.write("target/locks", locks)
    checkout.write("target/one", "cat target/pipe")
    checkout.write("target/two", "echo >target/pipe")
    checkout.run("mkfifo target/pipe && .ci/gate run --timeout 1")


@pytest.mark.parametrize(("locks", "jobs"), [("one a b\ntwo b", 2), ("one machine\ntwo -", 2), ("one -\ntwo machine", 2), ("one\ntwo", 1)])
def test_other_suites_wait(checkout: Checkout, locks: str, jobs: int) -> None:
    checkout.write("target/locks", locks)
    output = checkout.run(f".ci/gate run one two --jobs {jobs}")
    assert output.index("one: passed") < output.index("two: running")


def test_an_interruption_stops_every_running_suite(checkout: Checkout) -> None:
    checkout.write("target/locks", "one -\ntwo -")
    checkout.write("target/one", "echo $$ >target/pipe; exec sleep 600")
    checkout.write("target/two", "cat target/pipe >target/pid; touch untracked")
    assert "differs from its commit" in checkout.run("mkfifo target/pipe && .ci/gate run", 1)
    assert "No such process" in checkout.run('kill -0 "$(cat target/pid)"', 1)
    assert results(checkout, "one") + results(checkout, "two") == ["unfinished", "unfinished"]


@pytest.mark.parametrize("cause", ["touch untracked", "kill $PPID; exec sleep 600"])
def test_a_signal_does_not_cut_the_cleanup_short(checkout: Checkout, cause: str) -> None:
    checkout.write("target/locks", "one -\ntwo -\nthree -")
    checkout.write("target/one", "trap 'kill $PPID; exit' TERM; sleep 600 & echo >target/first; wait")
    checkout.write("target/two", "echo $$ >target/second; exec sleep 600")
    checkout.write("target/three", f"cat target/first; cat target/second >target/pid; {cause}")
    checkout.run("mkfifo target/first target/second && .ci/gate run --jobs 3", 1)
    assert "No such process" in checkout.run('kill "$(cat target/pid)"', 1)


def test_a_failed_build_leaves_no_process_and_no_report(checkout: Checkout) -> None:
    checkout.script(".ci/full", '[ "$1" != --build ] || { exec >target/held 2>&1; flock 1; sleep 600 & exit 3; }')
    assert "the build failed with exit status 3" in checkout.run("git commit -am next && .ci/gate run", 1)
    checkout.run("flock --nonblock target/held true")
    assert not (checkout.path / REPORT).exists()


def test_a_second_run_is_kept_out(checkout: Checkout) -> None:
    assert "another run" in checkout.run("flock target/gate.lock .ci/gate run", 1)


def test_the_callers_variables_cannot_narrow_a_suite(checkout: Checkout) -> None:
    checkout.write("target/one", '[[ -z $SEEDS$WEIR && $GOPROXY == off && $WEIR_DEPTH == gate && $WEIR_SEED -gt 0 && -x $PROGRAMS/weir ]]')
    checkout.run("SEEDS=1-1 WEIR=other WEIR_DEPTH=landing GOPROXY=off .ci/gate run")


def test_given_programs_permit_no_release(checkout: Checkout) -> None:
    checkout.script("target/given/weir", "")
    assert "is a rehearsal" in checkout.run("PROGRAMS=target/given .ci/gate run", 1)
    assert calls(checkout) == "one two"


def test_publishing_needs_a_passing_report_of_the_same_commit_and_programs(checkout: Checkout) -> None:
    def publish(architecture: str, commit: str, program: str) -> str:
        checkout.write("target/weir/COMMIT", commit)
        checkout.write("target/weir/bin/weir", program)
        checkout.run(f"cd target && rm -rf dist && mkdir dist && tar -czf dist/weir-1-linux-{architecture}.tar.gz weir")
        return checkout.run(PUBLISH, 1)

    assert "not a report" in checkout.run(PUBLISH, 1)
    assert "permits no release: 1 of 2" in checkout.run(f".ci/gate run one && {PUBLISH}", 1)
    checkout.run(".ci/gate run")
    report = json.loads((checkout.path / REPORT).read_text())
    tested, commit = report["architecture"], report["commit"]
    assert "untested weir" in publish(tested, commit, "rebuilt")
    assert "but the report is of" in publish("other", f"{commit}-dirty", "program")
    # These get as far as the next check.
    assert "WEIR_IMAGE_REPOSITORY must be" in publish(tested, commit, "program")
    assert "WEIR_IMAGE_REPOSITORY must be" in publish("other", commit, "cross-compiled")
