"""Resolves the names of Services in this process, because this machine does not use the cluster's DNS."""

import socket
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Any
from unittest.mock import patch


@contextmanager
def resolving(addresses: Mapping[str, str]) -> Iterator[None]:
    """Any other name in the cluster, such as one that a broker advertises, fails at once. Clients then return to the Service."""
    system = socket.getaddrinfo

    def getaddrinfo(host: Any, *arguments: Any, **options: Any) -> Any:
        if isinstance(host, str) and host.endswith(".svc"):
            if host not in addresses:
                raise socket.gaierror(socket.EAI_NONAME, f"{host} is no Service")
            host = addresses[host]
        return system(host, *arguments, **options)

    with patch("socket.getaddrinfo", getaddrinfo):
        yield
