"""Waiting for an event."""

import os
import time
from collections.abc import Callable

# Seconds for each wait.
DEADLINE = float(os.environ.get("WEIR_TEST_DEADLINE", "60"))


def until[T](
    what: str,
    probe: Callable[[], T | None],
    tolerate: tuple[type[Exception], ...] = (),
    pause: float = 0.05,
    timeout: float = DEADLINE,
) -> T:
    """The first true result of the probe. It is called again after one of the tolerated errors."""
    deadline = time.monotonic() + timeout
    last: Exception | None = None
    while time.monotonic() < deadline:
        try:
            if result := probe():
                return result
        except tolerate as error:
            last = error
        time.sleep(pause)
    raise AssertionError(f"timed out waiting until {what}" + (f"; last error: {last!r}" if last else ""))
