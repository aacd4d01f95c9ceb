"""Fills three brokers until the first refusal. They must then restart, catch up, lead, back up and restore within their memory."""

import argparse
import contextlib
import random
import shutil
import sys
import tempfile
from pathlib import Path

from weirkit import clean_up_on_sigterm, limited

from loads import BOUNDED_KINDS, CONNECTIONS_MAX, KINDS, Part
from members import BROKERS, TENANTS, Died
from ordeal import STEPS, Ordeal, Plan, Step
from session import Refused

# The faults of one kind show only when it has most of the memory, so a mix has one heavy part and some light ones.
HEAVY_WEIGHTS, LIGHT_WEIGHTS, LIGHT_PARTS = (4, 16, 64), (1, 2), (1, 3, 6)
# For a light part, and for the heavy one.
SINGLE_CHANCE, HEAVY_SINGLE_CHANCE = 0.4, 0.15
OPEN_FILES_MIN = CONNECTIONS_MAX + 1000


def positive(text: str) -> int:
    if int(text) < 1:
        raise argparse.ArgumentTypeError("must be at least 1")
    return int(text)


def draw_steps(seed: int) -> list[Step]:
    chance = random.Random(f"{seed} steps")
    return [Step(name, chance.randrange(BROKERS)) for name in chance.sample(list(STEPS), len(STEPS))]


def draw_mix(seed: int) -> list[str]:
    """Consecutive seeds make each kind the heavy one in turn."""
    chance, kinds = random.Random(f"{seed} mix"), list(KINDS)
    heavy = kinds.pop((seed - 1) % len(kinds))
    weights = {heavy: chance.choice(HEAVY_WEIGHTS)} | {
        it: chance.choice(LIGHT_WEIGHTS) for it in chance.sample(kinds, chance.choice(LIGHT_PARTS))
    }
    if weights.keys() <= set(BOUNDED_KINDS):
        weights[chance.choice([it for it in kinds if it not in BOUNDED_KINDS])] = 1
    accounts = TENANTS[: chance.choice((1, len(TENANTS)))]
    return [
        f"{kind}:{weight}:{chance.choice(accounts)}:{'R1' if chance.random() < (HEAVY_SINGLE_CHANCE if kind == heavy else SINGLE_CHANCE) else 'R3'}"
        for kind, weight in weights.items()
    ]


def parse_part(text: str, home: int | None) -> Part:
    fields = text.split(":")
    kind, weight, account, replicas = fields + ["", "1", TENANTS[0], "R3"][len(fields) :]
    if kind not in KINDS or int(weight) < 1 or account not in TENANTS or replicas not in ("R1", "R3"):
        raise ValueError(f"'{text}' is not a part of a mix")
    if replicas == "R1" and home is None:
        raise ValueError("single replicas need a broker that is not wiped")
    return Part(kind, int(weight), account, home if replicas == "R1" else None)


def parse_step(text: str, drawn: list[Step]) -> Step:
    name, _, broker = text.partition(":")
    if name not in STEPS or broker not in ("", *map(str, range(BROKERS))):
        raise ValueError(f"'{text}' is not a step")
    return Step(name, int(broker)) if broker else next(step for step in drawn if step.name == name)


def make_plan(seed: int, options: argparse.Namespace) -> Plan:
    drawn = draw_steps(seed)
    steps = [parse_step(text, drawn) for text in options.steps.split(",")] if options.steps else drawn
    # A wipe deletes a single replica for good. Leaving out steps does not move them.
    wiped = {step.broker for step in steps if step.name == "wipe"} or {parse_step("wipe", drawn).broker}
    homes = [number for number in range(BROKERS) if number not in wiped]
    parts = options.mix.split(",") if options.mix else draw_mix(seed)
    mix = [parse_part(text, homes[number % len(homes)] if homes else None) for number, text in enumerate(parts)]
    return Plan(seed, options.memory, options.cgroup or options.memory, mix, steps)


def describe(plan: Plan) -> str:
    """The options that repeat it."""
    cgroup = f" --cgroup {plan.cgroup_mib}" if plan.cgroup_mib != plan.memory_mib else ""
    return f"--seed {plan.seed} --memory {plan.memory_mib}{cgroup} --mix {','.join(map(str, plan.mix))} --steps {','.join(map(str, plan.steps))}"


def parse_options() -> tuple[argparse.Namespace, list[Plan]]:
    parser = argparse.ArgumentParser(prog="e2e/operations/fill/run", description=__doc__)
    add = parser.add_argument
    add("--seed", type=positive, default=1, help="the first seed (default: %(default)s)")
    add("--seeds", type=positive, default=1, metavar="N", help="how many to run (default: %(default)s)")
    add("--list", action="store_true", help="describe the seeds and exit")
    add("--memory", type=positive, default=256, metavar="MIB", help="each broker's limit (default: %(default)s)")
    add("--cgroup", type=positive, metavar="MIB", help="a higher limit for the kernel to enforce, to see how far a broker exceeds its own")
    add("--mix", metavar="KIND[:WEIGHT[:ACCOUNT[:R1|R3]]],...", help=f"kinds: {', '.join(KINDS)}; accounts: {', '.join(TENANTS)}")
    add("--steps", metavar="STEP[:BROKER],...", help=f"steps: {', '.join(STEPS)}; brokers: 0 to {BROKERS - 1}")
    options = parser.parse_args()
    if options.cgroup and options.cgroup < options.memory:
        parser.error("--cgroup must be at least --memory")
    try:
        return options, [make_plan(seed, options) for seed in range(options.seed, options.seed + options.seeds)]
    except ValueError as error:
        parser.error(str(error))


def passes(plan: Plan) -> bool:
    """A failure keeps the configurations and logs."""
    directory = Path(tempfile.mkdtemp(prefix="weir-fill-"))
    try:
        with contextlib.ExitStack() as cleanup:
            cleanup.callback(shutil.rmtree, directory / "backups", ignore_errors=True)
            Ordeal(cleanup, directory, plan).run()
    except (AssertionError, OSError, Refused, Died) as error:
        print(f"  {type(error).__name__}: {error}\n  logs: {directory}", flush=True)
        return False
    shutil.rmtree(directory)
    return True


def main() -> int:
    options, plans = parse_options()
    if options.list:
        print(*map(describe, plans), sep="\n")
        return 0
    clean_up_on_sigterm()
    limited.prepare_machine()
    limited.raise_open_files(OPEN_FILES_MIN)
    failed = []
    for plan in plans:
        print(describe(plan), flush=True)
        if not passes(plan):
            failed.append(plan)
    print()
    for plan in failed:
        print(f"failed: e2e/operations/fill/run {describe(plan)}")
    print(f"{len(plans) - len(failed)} passed, {len(failed)} failed")
    return 1 if failed else 0


if __name__ == "__main__":
    sys.exit(main())
