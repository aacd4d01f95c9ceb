"""Counts the calls of functions in an unmodified program, with the kernel's uprobes. Needs root."""

import os
import tempfile
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from weirkit import output


def file_offsets(program: Path, name_part: str) -> set[int]:
    """Finds the functions that have `name_part` in their mangled name."""

    def rows(*command: str) -> list[list[str]]:
        return [line.split() for line in output(*command, program).splitlines()]

    code = next(row for row in rows("readelf", "--segments", "--wide") if row[:1] == ["LOAD"] and "E" in row)
    shift = int(code[1], 16) - int(code[2], 16)
    offsets = {int(row[0], 16) + shift for row in rows("nm", "--defined-only", "--no-sort") if row[1] in "tTW" and name_part in row[-1]}
    if not offsets:
        raise RuntimeError(f"the program has no symbol with {name_part}; it must not be stripped")
    return offsets


@contextmanager
def calls(program: Path, name_part: str) -> Iterator[Callable[[], int]]:
    """Yields a function that returns the calls so far, in all processes that run this file."""
    event = f"weir_calls_{os.getpid()}"
    tracefs = Path(tempfile.mkdtemp(prefix="weir-tracefs-"))

    def hits() -> int:
        probes = (line.split() for line in (tracefs / "uprobe_profile").read_text().splitlines())
        return sum(int(probe[-1]) for probe in probes if probe[-2] == event)

    with ExitStack() as stack:
        stack.callback(tracefs.rmdir)
        output("mount", "-t", "tracefs", "tracefs", tracefs)
        stack.callback(output, "umount", tracefs)
        # Truncating this file would delete the probes of other programs.
        definitions = os.open(tracefs / "uprobe_events", os.O_WRONLY | os.O_APPEND)
        stack.callback(os.close, definitions)
        # All probes form one event, because the kernel takes long to disable each event.
        for offset in file_offsets(program, name_part):
            os.write(definitions, f"p:{event} {program}:{offset:#x}\n".encode())
        stack.callback(os.write, definitions, f"-:{event}\n".encode())
        # An instance has a trace buffer of its own. Removing it disables its events.
        instance = tracefs / "instances" / event
        instance.mkdir()
        stack.callback(instance.rmdir)
        (instance / "events/uprobes" / event / "enable").write_text("1")
        yield hits
