"""Runs all workloads at once in a thread, beside the blocking commands that disrupt the cluster."""

import asyncio
import threading
import time
from collections.abc import Callable, Coroutine
from concurrent.futures import Future
from functools import partial
from typing import Self

from weirkit import until

from soak.clients import Login, describe
from soak.workloads import STALL_SECONDS, Ballast, Bucket, ConsumedStream, Mqtt, Objects, OrderedQueue, Visits, Workload

KIB = 1024
CLOSE_SECONDS = 60


class Load:
    def __init__(self, login: Callable[[str], Login], rate: int) -> None:
        """`login` takes a User as NAMESPACE/NAME."""
        shop, plant = partial(login, "shop/app"), partial(login, "plant/app")
        self.continuous = [
            ConsumedStream("orders", shop, rate, 16 * KIB),
            ConsumedStream("sales", shop, rate, 256, origin=partial(login, "shop/till")),
            OrderedQueue("jobs", plant, rate, 256),
            Mqtt("readings", plant, rate, 256, device=partial(login, "plant/device")),
            Bucket("stock", shop, rate, KIB),
            Objects("photos", shop, rate / 40, 300 * KIB),
            Visits("visits", partial(login, "shop/visitor"), rate / 10, 256),
        ]
        self.ballast = Ballast("pages", partial(login, "cache/app"), 2000, 32)
        self.workloads = [*self.continuous, self.ballast]
        # When the workloads were told to stop, and when the last one had.
        self.stop_time: float | None = None
        self.finish_time: float | None = None
        self._loop = asyncio.new_event_loop()
        self._running: list[Future[None]] = []

    def __enter__(self) -> Self:
        threading.Thread(target=self._loop.run_forever, daemon=True).start()
        self._running = [self._submit(it, it.run()) for it in self.continuous]
        return self

    def __exit__(self, *_: object) -> None:
        async def cancel() -> None:
            # nats-py sometimes swallows a cancellation.
            while tasks := asyncio.all_tasks() - {asyncio.current_task()}:
                for task in tasks:
                    task.cancel()
                await asyncio.wait(tasks, timeout=1)

        asyncio.run_coroutine_threadsafe(cancel(), self._loop).result(CLOSE_SECONDS)
        self._loop.call_soon_threadsafe(self._loop.stop)

    def _submit(self, workload: Workload, work: Coroutine[None, None, None]) -> Future[None]:
        async def named() -> None:
            try:
                await work
            except Exception as error:
                raise AssertionError(f"{workload.name}: {describe(error)}") from error

        return asyncio.run_coroutine_threadsafe(named(), self._loop)

    def _complete(self, workload: Workload, work: Coroutine[None, None, None]) -> None:
        future = self._submit(workload, work)
        until(f"{workload.name} has finished", future.done, timeout=STALL_SECONDS)
        future.result()

    def _raise_failure(self) -> None:
        for future in self._running:
            if future.done():
                future.result()

    def wait_for_progress(self, without: str = "") -> None:
        """Waits until each workload has completed a new write, and all before it."""

        def has_passed(workload: Workload, number: int) -> bool:
            self._raise_failure()
            return workload.completed > number

        for workload, sent in [(it, it.sent) for it in self.continuous if it.name != without]:
            until(f"{workload.name} completes all up to {sent + 1}", partial(has_passed, workload, sent), timeout=STALL_SECONDS)

    def fill_memory(self) -> None:
        self._complete(self.ballast, self.ballast.run())

    def audit(self) -> None:
        for workload in self.continuous:
            self._complete(workload, workload.audit())

    def finish(self) -> None:
        self.stop_time = time.time()
        for workload in self.continuous:
            workload.stopping = True
        for workload, future in zip(self.continuous, self._running, strict=True):
            until(f"{workload.name} has settled every message", future.done, timeout=STALL_SECONDS)
            future.result()
        self.finish_time = time.time()

    def verify(self) -> None:
        for workload in self.workloads:
            assert workload.acknowledged, f"{workload.name} wrote nothing"
            self._complete(workload, workload.verify())
