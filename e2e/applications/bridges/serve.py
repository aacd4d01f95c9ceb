"""serve.py SYSTEM: runs one far system with one empty place, and prints a Bridge's source and sink for it, until interrupted."""

import argparse
import contextlib
import json
import signal
import tempfile
from pathlib import Path

from weirkit import clean_up_on_sigterm

from rig.pki import PASSWORD, USER
from rig.setup import SYSTEMS, FarSystems, Rig


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("system", choices=SYSTEMS)
    system = parser.parse_args().system
    clean_up_on_sigterm()
    with tempfile.TemporaryDirectory() as directory, FarSystems(Path(directory)) as far, Rig(Path(directory), far) as rig:
        place = rig.place(system)
        print(f"address: {place.server.address}\nlogin: {USER} {PASSWORD}\nsecrets: {directory}/secrets")
        print(f"source: {json.dumps(place.source())}\nsink: {json.dumps(place.sink())}", flush=True)
        with contextlib.suppress(KeyboardInterrupt):
            signal.pause()


if __name__ == "__main__":
    main()
