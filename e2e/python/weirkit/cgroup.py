"""Memory limits that the kernel enforces, with cgroup v1 or v2. Creating one needs root or a delegated cgroup."""

import os
from pathlib import Path
from typing import Self

from weirkit.waiting import until

MOUNT = Path("/sys/fs/cgroup")


def _parent() -> tuple[Path, bool]:
    """The cgroup in which to create children, and whether it is of version 2."""
    paths = {}
    for line in Path("/proc/self/cgroup").read_text().splitlines():
        _, controllers, path = line.split(":", 2)
        paths.update(dict.fromkeys(controllers.split(","), path.lstrip("/")))
    if "memory" in paths:
        # A container without a cgroup namespace sees its own cgroup at the root of the mount.
        own = MOUNT / "memory" / paths["memory"]
        return (own if own.is_dir() else MOUNT / "memory"), False
    # In version 2, a cgroup that has processes cannot pass the controller on, so the parent is usually an ancestor.
    own = Path(paths.get("", ""))
    for ancestor in (own, *own.parents):
        control = MOUNT / ancestor / "cgroup.subtree_control"
        if control.exists() and "memory" in control.read_text().split():
            return control.parent, True
    raise OSError("no cgroup of this process has the memory controller in its cgroup.subtree_control")


class MemoryCgroup:
    """A new cgroup without swap. Leaving a `with` block removes it, so its processes must have been ended before."""

    def __init__(self, name: str, limit_bytes: int) -> None:
        parent, self.is_v2 = _parent()
        self.path = parent / f"weir-test-{os.getpid()}-{name}"
        self.limit_bytes = limit_bytes

    def __enter__(self) -> Self:
        self.path.mkdir()
        try:
            self.set_limit(self.limit_bytes)
            swap = self.path / ("memory.swap.max" if self.is_v2 else "memory.swappiness")
            if swap.exists():
                swap.write_text("0")
        except OSError:
            self.path.rmdir()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        until(f"{self.path} is empty", lambda: not (self.path / "cgroup.procs").read_text())
        self.path.rmdir()

    def set_limit(self, limit_bytes: int) -> None:
        (self.path / ("memory.max" if self.is_v2 else "memory.limit_in_bytes")).write_text(str(limit_bytes))
        self.limit_bytes = limit_bytes

    def launcher(self) -> list[str | Path]:
        """A prefix for a command. The program is in the cgroup from its start, when a broker reads its limit."""
        return ["sh", "-c", 'echo $$ >"$0" && exec "$@"', self.path / "cgroup.procs"]

    def oom_kills(self) -> int:
        events = (self.path / ("memory.events" if self.is_v2 else "memory.oom_control")).read_text()
        return int(dict(line.split() for line in events.splitlines())["oom_kill"])
