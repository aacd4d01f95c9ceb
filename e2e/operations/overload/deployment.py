"""The brokers of a scenario, and the places where clients connect."""

import contextlib
from pathlib import Path
from typing import NamedTuple

from weirkit import HOST, Cluster, free_port
from weirkit.limited import Broker

from generator import Scenario
from protocols import PASSWORD, Connection, MqttClient, NatsClient, WebSocketClient

MEMORY_MIB = 256
CLUSTER_SIZE = 3
# The tag `home` places a stream on member 0, and `pair` on members 0 and 2.
TAGS = ("home, pair", "second", "pair")
# Messages on feed.> and store.> travel from the remote endpoint to the home endpoint, and those on back.> the other way.
HOME_SHARING = 'exports: [{stream: "back.>"}, {service: "store.>"}], imports: [{stream: {account: PARTNER, subject: "feed.>"}}]'
REMOTE_SHARING = """exports: [{stream: "feed.>"}]
  imports: [{stream: {account: APP, subject: "back.>"}}, {service: {account: APP, subject: "store.>"}}]"""


class Programs(NamedTuple):
    """What runs the brokers. `older` takes the place of `path` for those members of the home cluster."""

    name: str
    path: str
    is_go: bool = False
    memory_mib: int = MEMORY_MIB
    older: str = ""
    older_members: tuple[int, ...] = ()


class Endpoint(NamedTuple):
    """A broker's ports by protocol, and the user of an account."""

    ports: dict[str, int]
    user: str

    def connect(self, protocol: str) -> Connection:
        """Uses NATS in place of MQTT at a broker without JetStream."""
        if protocol == "mqtt" and protocol in self.ports:
            return MqttClient(self.ports[protocol], self.user)
        return self.requester(protocol)

    def requester(self, protocol: str = "nats") -> NatsClient:
        """Uses NATS in place of MQTT, which has no replies."""
        if protocol == "websocket":
            return WebSocketClient(self.ports[protocol], self.user)
        return NatsClient(self.ports["nats"], self.user)

    def as_user(self, user: str) -> Endpoint:
        return Endpoint(self.ports, user)


def account_settings(scenario: Scenario) -> str:
    accounts = {"APP": "jetstream: enabled", "OTHER": "jetstream: enabled", "SYS": ""}
    if scenario.topology == "import":
        accounts |= {"APP": f"jetstream: enabled, {HOME_SHARING}", "PARTNER": f"jetstream: enabled, {REMOTE_SHARING}"}
    blocks = "".join(f"{name} {{ users: [{{user: {name.lower()}, password: {PASSWORD}}}]\n  {own} }}\n" for name, own in accounts.items())
    return f"accounts {{\n{blocks}}}\nsystem_account: SYS"


def link_settings(scenario: Scenario, members: int) -> tuple[list[str], str]:
    """The settings of each home broker, and those of the remote broker if there is one. Its link always leads to member 0."""
    remote, *home = (f"{HOST}:{free_port()}" for _ in range(1 + members))

    def gateway(name: str, address: str, advertised: str, peer: str, peer_address: str) -> str:
        peers = f'[{{name: {peer}, url: "nats://{peer_address}"}}]'
        return f'gateway {{ name: {name}, listen: "{address}", advertise: "{advertised}", gateways: {peers} }}'

    def hub(address: str) -> str:
        return f'leafnodes {{ listen: "{address}", no_advertise: true }}'

    def leaf(address: str) -> str:
        return f'leafnodes {{ remotes: [{{url: "nats://app:{PASSWORD}@{address}", account: APP}}] }}'

    match scenario.topology, scenario.side:
        case "gateway", _:
            return [gateway("home", own, home[0], "remote", remote) for own in home], gateway("remote", remote, remote, "home", home[0])
        case "leafnode", "hub":
            return [hub(own) for own in home], leaf(home[0])
        case "leafnode", "leaf":
            return [leaf(remote)] + [""] * (members - 1), hub(remote)
        case _:
            return [""] * members, ""


class Deployment:
    """The overloaded subscribers and streams are at `home`. Their messages come from `remote`, through the topology.

    The brokers are not started yet. `cleanup` kills them and removes their cgroups.
    """

    def __init__(self, cleanup: contextlib.ExitStack, directory: Path, scenario: Scenario, programs: Programs) -> None:
        self.cleanup, self.directory, self.scenario, self.programs = cleanup, directory, scenario, programs
        self.brokers: list[Broker] = []
        home_links, remote_link = link_settings(scenario, CLUSTER_SIZE if scenario.is_clustered else 1)
        members = self._add_cluster("home", home_links, has_jetstream=True)
        self.home = self.remote = members[0]
        if remote_link:
            [self.remote] = self._add_cluster("remote", [remote_link], has_jetstream=scenario.topology == "leafnode")
        elif scenario.topology == "routes":
            self.remote = members[1]
        elif scenario.topology == "import":
            self.remote = self.home.as_user("partner")

    def _add_cluster(self, name: str, links: list[str], has_jetstream: bool) -> list[Endpoint]:
        listeners = [{"http": free_port(), "websocket": free_port()} for _ in links]
        settings = []
        for ports, link, tags in zip(listeners, links, TAGS, strict=False):
            lines = [account_settings(self.scenario), link, f"server_tags: [{tags}]", f'http: "{HOST}:{ports["http"]}"']
            lines.append(f'websocket {{ listen: "{HOST}:{ports["websocket"]}", no_tls: true }}')
            if has_jetstream and self.scenario.protocol == "mqtt":
                ports["mqtt"] = free_port()
                lines.append(f'mqtt {{ listen: "{HOST}:{ports["mqtt"]}" }}')
            settings.append("\n".join(lines))
        domain = f"domain: {name}" if self.scenario.topology == "leafnode" else ""
        cluster = Cluster(self.directory, self.programs.path, name, settings, domain if has_jetstream else "enabled: false")
        for number, (server, ports) in enumerate(zip(cluster.servers, listeners, strict=True)):
            if len(links) > 1 and number in self.programs.older_members:
                server.command = [self.programs.older, *server.command[1:]]
            ports["nats"] = server.port
            self.brokers.append(Broker(self.cleanup, server, ports["http"], self.programs.memory_mib, self.programs.is_go))
        return [Endpoint(ports, "app") for ports in listeners]

    def deaths(self) -> list[str]:
        """After a kill for memory, the test ends the other brokers itself."""
        killed = [broker for broker in self.brokers if broker.cgroup.oom_kills()]
        return [death for broker in killed or self.brokers if (death := broker.death())]
