"""Workers that fail at random, on nats.py. README.md describes the arguments and the journal."""

import asyncio
import random
import sys

import nats
import nats.errors
from nats.aio.msg import Msg
from nats.js import JetStreamContext

BATCH = 3
TIMEOUT = 1.0
DELAY = 0.2


def record(*words: object) -> None:
    print(*words, flush=True)


async def fetch(js: JetStreamContext) -> list[Msg]:
    """A subscription for each pull, so that no message of an earlier pull is taken for this one's."""
    subscription = await js.pull_subscribe_bind("workers", "ORDERS")
    try:
        return await subscription.fetch(BATCH, timeout=TIMEOUT)
    except TimeoutError:
        return []
    finally:
        await subscription.unsubscribe()


async def session(worker: int, urls: list[str], reactions: list[str], dice: random.Random) -> None:
    """Works on one connection, until the worker decides to disconnect."""

    async def report(error: Exception) -> None:
        record("error", worker, repr(error))

    connection = await nats.connect(urls, max_reconnect_attempts=-1, reconnect_time_wait=DELAY, error_cb=report)
    try:
        while True:
            record("pull", worker)
            for message in await fetch(connection.jetstream()):
                reaction = dice.choice(reactions)
                record(reaction, worker, message.data.decode())
                match reaction:
                    case "ack":
                        await message.ack()
                    case "nak":
                        await message.nak()
                    case "delay":
                        await message.nak(delay=DELAY)
                    case "disconnect":
                        return
    finally:
        await connection.close()


async def work(worker: int, urls: list[str], reactions: list[str], seed: str) -> None:
    dice = random.Random(f"{seed} {worker}")
    while True:
        try:
            await session(worker, urls, reactions, dice)
        except (nats.errors.Error, OSError) as error:
            record("error", worker, repr(error))
            await asyncio.sleep(DELAY)


async def main(urls: str, count: str, seed: str, reactions: str) -> None:
    await asyncio.gather(*(work(worker, urls.split(","), reactions.split(","), seed) for worker in range(int(count))))


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
