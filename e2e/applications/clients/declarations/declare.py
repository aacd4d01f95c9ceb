"""Declares streams, consumers, buckets and object stores with the Python client. declarations_rig.py describes the input and output."""

import asyncio
import json
import os
import sys
from collections.abc import Awaitable, Callable
from dataclasses import replace
from functools import partial

import nats
from nats.js import JetStreamContext
from nats.js.api import AckPolicy, ConsumerConfig, StreamConfig

type Metadata = dict[str, str] | None

MINUTE_S = 60


def stream(metadata: Metadata) -> StreamConfig:
    return StreamConfig(name="EVENTS", subjects=["events.>"], metadata=metadata)


def consumer(metadata: Metadata) -> ConsumerConfig:
    return ConsumerConfig(durable_name="worker", ack_policy=AckPolicy.EXPLICIT, metadata=metadata)


def calls_of(js: JetStreamContext) -> dict[str, Callable[[Metadata], Awaitable[object]]]:
    async def edit_stream(name: str, metadata: Metadata) -> None:
        config = (await js.stream_info(name)).config
        await js.update_stream(replace(config, metadata=(config.metadata or {}) | (metadata or {})))

    async def edit_consumer(metadata: Metadata) -> None:
        config = (await js.consumer_info("JOBS", "worker")).config
        await js.add_consumer("JOBS", replace(config, metadata=(config.metadata or {}) | (metadata or {})))

    async def create_bucket(name: str, metadata: Metadata) -> None:
        await js.create_key_value(bucket=name, direct=True, limit_marker_ttl=MINUTE_S, metadata=metadata)

    # This client has no update of buckets and object stores, so applications update their streams.
    return {
        "stream create": lambda metadata: js.add_stream(stream(metadata)),
        "stream update": lambda metadata: js.update_stream(stream(metadata)),
        "stream get-then-update": partial(edit_stream, "EVENTS"),
        "consumer create-or-update": lambda metadata: js.add_consumer("JOBS", consumer(metadata)),
        "consumer subscribe": lambda metadata: js.pull_subscribe("", "worker", "JOBS", consumer(metadata)),
        "consumer get-then-update": edit_consumer,
        "bucket create": partial(create_bucket, "flags"),
        "bucket get-then-update": partial(edit_stream, "KV_flags"),
        "locks create": partial(create_bucket, "locks"),
        "locks get-then-update": partial(edit_stream, "KV_locks"),
        "store create": lambda _: js.create_object_store("files"),
        "store get-then-update": partial(edit_stream, "OBJ_files"),
    }


async def main() -> None:
    async with await nats.connect(os.environ["NATS_URL"], user_credentials=os.environ["NATS_CREDS"]) as nc:
        calls = calls_of(nc.jetstream(timeout=MINUTE_S))
        print(json.dumps(list(calls)), flush=True)
        while line := await asyncio.to_thread(sys.stdin.readline):
            order = json.loads(line)
            failure = ""
            try:
                await calls[order["call"]](order["metadata"])
            except nats.errors.Error as error:
                failure = f"{type(error).__name__}: {error}"
            print(json.dumps(failure), flush=True)


if __name__ == "__main__":
    asyncio.run(main())
