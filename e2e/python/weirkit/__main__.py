"""Ports for tests in other languages: `python3 -m weirkit` answers each line of its input, `port` or `up`, with a port.

The ports stay reserved until the input ends.
"""

import sys

from weirkit.ports import free_port, free_up_port

for line in sys.stdin:
    print({"port": free_port, "up": free_up_port}[line.strip()](), flush=True)
