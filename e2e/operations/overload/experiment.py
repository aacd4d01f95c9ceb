"""One scenario on new brokers of one kind."""

import contextlib
import copy
import shutil
import signal
import tempfile
import threading
import time
from pathlib import Path

from weirkit import clean_up_on_sigterm, limited

import emptying
from deployment import Deployment, Programs
from generator import Scenario
from parties import PARTIES
from situation import Outcome, Situation

WATCH_SECONDS = 0.2


def end_at_first_kill(deployment: Deployment, is_over: threading.Event) -> None:
    """Once the kernel has killed a broker, ends the others, so that no client waits for its deadline."""
    while not is_over.wait(WATCH_SECONDS):
        if any(broker.cgroup.oom_kills() for broker in deployment.brokers):
            for broker in deployment.brokers:
                broker.server.send(signal.SIGKILL)
            return


def play(situation: Situation) -> None:
    with situation.step("start"):
        limited.start(situation.deployment.brokers)
        with situation.step(situation.scenario.party):
            situation.outcome.summary = PARTIES[situation.scenario.party](situation)
        with situation.step("empty the broker from a new connection"):
            emptying.empty(situation)


def run(task: tuple[Scenario, Programs]) -> Outcome:
    """Needs a process of its own, whose exit ends the clients. A failure keeps the configurations and logs."""
    # The parent passes an interrupt on as SIGTERM. A second signal would abort the cleanup.
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    clean_up_on_sigterm()
    directory, started = Path(tempfile.mkdtemp(prefix="weir-overload-")), time.monotonic()
    with contextlib.ExitStack() as cleanup:
        cleanup.callback(limited.remove_subdirectories, directory)
        deployment, is_over = Deployment(cleanup, directory, *task), threading.Event()
        situation = Situation(deployment, Outcome())
        cleanup.callback(situation.spawn("watch for kills", lambda: end_at_first_kill(deployment, is_over)).join)
        cleanup.callback(is_over.set)
        play(situation)
        # The clients record further errors when the cleanup kills the brokers.
        outcome = copy.deepcopy(situation.outcome)
        outcome.deaths = deployment.deaths()
        for broker in deployment.brokers:
            broker.sample_memory()
    outcome.seconds, outcome.peak_mib = time.monotonic() - started, max(broker.peak_mib for broker in deployment.brokers)
    if outcome.deaths or outcome.problems or any(tally.lost for tally in outcome.tallies.values()):
        outcome.logs = str(directory)
    else:
        shutil.rmtree(directory)
    return outcome
