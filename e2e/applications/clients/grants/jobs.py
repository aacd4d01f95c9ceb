"""Runs the jobs of test_grants.py with the Python client. grants_rig.py describes the input and output."""

import asyncio
import json
import sys
from collections.abc import AsyncIterator
from typing import Any

import nats
import nats.errors
from nats.aio.client import Client
from nats.aio.msg import Msg
from nats.js import JetStreamContext
from nats.js.kv import KeyValue

NEW_VALUE = b"new"


def text(data: bytes | None) -> str:
    return (data or b"").decode().strip()


async def run(nc: Client, job: list[str]) -> list[str]:
    js = nc.jetstream()
    match job:
        case ["subscribe", subject]:
            await nc.subscribe(subject)
            return []
        case ["send", subject, reply_subject, payload]:
            await nc.publish(subject, payload.encode(), reply=reply_subject)
            return []
        case ["request", subject, payload, *header]:
            reply = await nc.request(subject, payload.encode(), timeout=5, headers={header[0]: header[1]} if header else None)
            if reply.headers and "Status" in reply.headers:
                raise nats.errors.Error(f"{reply.headers['Status']} {reply.headers.get('Description')}")
            return [text(reply.data)]
        case ["publish", subject]:
            return [(await js.publish(subject, NEW_VALUE)).stream]
        case ["publish-async", subject]:
            future = await js.publish_async(subject, NEW_VALUE)
            return [(await future).stream]
        case ["pull", stream, consumer, action]:
            return await pull(await js.pull_subscribe_bind(consumer, stream), action)
        case ["push", stream, consumer]:
            info = await js.consumer_info(stream, consumer)
            subscription = await js.subscribe_bind(stream, info.config, consumer)
            return await consume(subscription.messages)
        case ["kv", bucket, *action]:
            return await use_bucket(await js.key_value(bucket), action)
    raise ValueError(f"unknown job {job}")


async def pull(subscription: JetStreamContext.PullSubscription, action: str) -> list[str]:
    seen = []
    match action:
        case "info":
            return [(await subscription.consumer_info()).name]
        case "fetch":
            for message in await subscription.fetch(2):
                seen.append(text(message.data))
                await message.ack_sync()
            return seen
        case "consume":
            return await consume(fetch_forever(subscription))
        case "nak":
            for settle in (Msg.nak, Msg.term):
                [message] = await subscription.fetch()
                seen.append(text(message.data))
                await message.in_progress()
                await settle(message)
            return seen
    raise ValueError(f"unknown action {action}")


async def fetch_forever(subscription: JetStreamContext.PullSubscription) -> AsyncIterator[Msg]:
    while True:
        for message in await subscription.fetch():
            yield message


async def consume(messages: AsyncIterator[Msg]) -> list[str]:
    seen = []
    async for message in messages:
        seen.append(text(message.data))
        await message.ack()
        if seen[-1] == "last":
            break
    return seen


async def use_bucket(bucket: KeyValue, action: list[str]) -> list[str]:
    match action:
        case ["open"]:
            return [(await bucket.status()).bucket]
        case ["get", key]:
            return [text((await bucket.get(key)).value)]
        case ["put", key]:
            await bucket.put(key, NEW_VALUE)
        case ["create", key]:
            await bucket.create(key, NEW_VALUE)
        case ["update", key, revision]:
            await bucket.update(key, NEW_VALUE, int(revision))
        case ["delete", key]:
            await bucket.delete(key)
        case ["purge", key]:
            await bucket.purge(key)
        case ["watch", pattern]:
            return await watch(bucket, pattern)
        case ["history", key]:
            return [text(entry.value) for entry in await bucket.history(key)]
        case ["keys", ">"]:
            return await bucket.keys()
        case ["keys", pattern]:
            return await list_keys(bucket, pattern)
        case _:
            raise ValueError(f"unknown action {action}")
    return []


async def watch(bucket: KeyValue, pattern: str) -> list[str]:
    watcher: Any = await bucket.watch(pattern)
    seen = []
    async for entry in watcher:
        if entry and not entry.operation:
            seen.append(text(entry.value))
            if len(seen) == 1:
                print("watching", flush=True)
            if seen[-1] == "last":
                break
    await watcher.stop()
    return seen


async def list_keys(bucket: KeyValue, pattern: str) -> list[str]:
    """KeyValue.keys reads the whole bucket, and applies its filters in the client."""
    watcher: Any = await bucket.watch(pattern, ignore_deletes=True, meta_only=True)
    keys = []
    while entry := await watcher.updates():
        keys.append(entry.key)
    await watcher.stop()
    return keys


async def attempt(order: dict[str, Any]) -> dict[str, Any]:
    violation: asyncio.Future[str] = asyncio.Future()

    async def on_error(error: Exception) -> None:
        if "permissions violation" in str(error) and not violation.done():
            violation.set_result(str(error))

    options = {"inbox_prefix": order["prefix"]} if order["prefix"] else {}
    nc = await nats.connect(order["url"], user_credentials=order["creds"], error_cb=on_error, **options)
    job = asyncio.create_task(run(nc, order["job"]))
    endings: list[asyncio.Future[Any]] = [job, violation]
    await asyncio.wait(endings, return_when=asyncio.FIRST_COMPLETED)
    report: dict[str, Any] = {"result": [], "error": ""}
    if not job.done():
        job.cancel()
    elif job.exception():
        report["error"] = f"{job.exception()!r}: {job.exception()}"
    else:
        report["result"] = job.result()
    # The first PING can overtake what the client has buffered.
    await nc.flush()
    await nc.flush()
    await nc.close()
    return report | {"violation": violation.result() if violation.done() else ""}


if __name__ == "__main__":
    for line in sys.stdin:
        print(json.dumps(asyncio.run(attempt(json.loads(line)))), flush=True)
