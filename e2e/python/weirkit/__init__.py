"""Ports, processes, servers and waiting for the tests that are written in Python. It needs only the standard library."""

from weirkit.cgroup import MemoryCgroup
from weirkit.client import Client, Message
from weirkit.ports import HOST, free_port
from weirkit.process import Process, clean_up_on_sigterm, output
from weirkit.proxy import Proxy
from weirkit.sampling import sample
from weirkit.server import Cluster, Server
from weirkit.waiting import DEADLINE, until

__all__ = [
    "DEADLINE",
    "HOST",
    "Client",
    "Cluster",
    "MemoryCgroup",
    "Message",
    "Process",
    "Proxy",
    "Server",
    "clean_up_on_sigterm",
    "free_port",
    "output",
    "sample",
    "until",
]
