"""The fixtures, and the logs in the report of a failure."""

import contextlib
import itertools
from collections.abc import Generator, Iterator
from pathlib import Path

import pytest
from weirkit import clean_up_on_sigterm, sample

from rig.setup import FarSystems, Rig

clean_up_on_sigterm()


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """The gate tries a part of each file. Tests of nats-server count separately, so that they cannot displace those of Weir."""
    groups = itertools.groupby(items, lambda it: (it.path, it.name.startswith("test_nats_server")))
    items[:] = [item for _, group in groups for item in sample(group, 12)]


@pytest.fixture(scope="session")
def far(tmp_path_factory: pytest.TempPathFactory) -> Iterator[FarSystems]:
    with FarSystems(tmp_path_factory.mktemp("far")) as systems:
        yield systems


@pytest.fixture
def rig(tmp_path: Path, far: FarSystems) -> Iterator[Rig]:
    with Rig(tmp_path, far) as rig:
        yield rig


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item: pytest.Function) -> Generator[None]:
    try:
        yield
    except Exception:
        rig = item.funcargs["rig"]
        assert isinstance(rig, Rig)
        print(f"logs: {rig.directory} and {rig.far.directory}")
        for bridge in rig.bridges:
            print(f"--- {bridge.log.name}\n{bridge.tail()}")
            with contextlib.suppress(Exception):
                print(bridge.get("/status"))
        raise
