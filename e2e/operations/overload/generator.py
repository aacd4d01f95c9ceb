"""The scenario that a seed stands for."""

import random
from typing import Any, NamedTuple

# These three advance with each seed. Their lengths are coprime, so consecutive seeds go through every combination.
ROTATED: dict[str, tuple[Any, ...]] = {
    "party": ("slow", "stalled", "blocking", "bursting", "ring", "mirror", "source", "no-quorum", "keys", "lower-limit", "memory-bucket"),
    "topology": ("standalone", "leafnode", "routes", "gateway", "import"),
    "protocol": ("nats", "mqtt", "websocket"),
}
DRAWN: dict[str, tuple[Any, ...]] = {
    "payload_kib": (8, 16, 32, 128),
    "side": ("hub", "leaf"),
    "clients": (2, 3, 4),
    "replicas": (1, 3),
    "outage_mib": (40, 288),
}
DIMENSIONS = ROTATED | DRAWN
# Every value of the rotated dimensions, and the first party again in another topology.
DEFAULT_COUNT = len(ROTATED["party"]) + 1


class Scenario(NamedTuple):
    seed: int
    party: str
    topology: str
    protocol: str
    clients: int
    payload_kib: int
    replicas: int
    side: str
    outage_mib: int

    @property
    def is_clustered(self) -> bool:
        # nats-server needs a cluster to run JetStream beside a gateway.
        return self.topology in ("routes", "gateway") or self.party == "no-quorum"

    @property
    def payload_bytes(self) -> int:
        return self.payload_kib * 1024

    def __str__(self) -> str:
        topology = f"leafnode (at the {self.side})" if self.topology == "leafnode" else self.topology
        party = f"no-quorum ({self.outage_mib} MiB)" if self.party == "no-quorum" else self.party
        sizes = f"{self.clients} clients, {self.payload_kib} KiB, R{self.replicas}"
        return f"seed {self.seed}: {party}, {topology}, {self.protocol}, {sizes}"


def generate(seed: int, pinned: dict[str, Any]) -> Scenario:
    """Pinning a dimension leaves the others as the seed chose them."""
    draws = random.Random(seed)
    rotated = {name: values[(seed - 1) % len(values)] for name, values in ROTATED.items()}
    # Only `random()` is guaranteed to give the same numbers in every version of Python.
    drawn = {name: values[int(draws.random() * len(values))] for name, values in DRAWN.items()}
    scenario = Scenario(seed, **(rotated | drawn | pinned))
    return scenario if scenario.is_clustered else scenario._replace(replicas=1)
