"""Declares streams, consumers, buckets and object stores with the `nats` CLI. declarations_rig.py describes the input and output."""

import json
import os
import subprocess
import sys

CALLS = {
    "stream create": "stream add EVENTS --subjects=events.> --no-allow-direct --defaults",
    "stream update": "stream edit EVENTS --description=edited --force",
    "consumer create": "consumer add JOBS worker --pull --defaults",
    "consumer update": "consumer edit JOBS worker --description=edited --force",
    "bucket create": "kv add flags",
    "bucket update": "kv edit flags --description=edited",
    "locks create": "kv add locks --marker-ttl=1m",
    "locks update": "kv edit locks --marker-ttl=1m --description=edited",
    "store create": "object add files",
    "store update": "object edit files --description=edited",
}


def main() -> None:
    print(json.dumps(list(CALLS)), flush=True)
    for line in sys.stdin:
        order = json.loads(line)
        command = CALLS[order["call"]]
        flags = [f"--metadata={key}={value}" for key, value in (order["metadata"] or {}).items()]
        arguments = [os.environ["NATS"], "--no-context", "--timeout=1m", *command.split(), *flags]
        result = subprocess.run(arguments, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
        print(json.dumps(f"exit status {result.returncode}: {result.stderr}" if result.returncode else ""), flush=True)


if __name__ == "__main__":
    main()
