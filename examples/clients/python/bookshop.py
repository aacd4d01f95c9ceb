"""Runs the examples of docs/develop/applications.md."""

import asyncio
import signal
import sys
from pathlib import Path

from connect import connect
from covers import download, upload
from nats.aio.client import Client
from prices import serve
from publish import publish
from stock import restock, watch
from worker import work

USAGE = "usage: publish ID JSON | work DIR | restock BOOK COPIES... | watch | upload NAME FILE | download NAME FILE | serve"


async def run(nc: Client, arguments: list[str], stop: asyncio.Event) -> None:
    js = nc.jetstream()
    match arguments:
        case ["publish", order_id, order]:
            ack = await publish(js, order_id, order.encode())
            print("stored as", ack.seq)
        case ["work", directory]:

            async def pack(order_id: int) -> None:
                label = Path(directory, str(order_id))
                await asyncio.to_thread(label.write_text, "packed\n")

            await work(js, pack, stop)
        case ["restock", book, *deliveries] if deliveries:
            stock = await js.key_value("stock")
            # Concurrently, as several pods would.
            await asyncio.gather(*(restock(stock, book, int(n)) for n in deliveries))
        case ["watch"]:
            watching = asyncio.create_task(watch(await js.key_value("stock")))
            watching.add_done_callback(lambda _: stop.set())
            await stop.wait()
            if not watching.cancel():
                watching.result()
        case ["upload", name, path]:
            with await asyncio.to_thread(lambda: open(path, "rb")) as source:
                await upload(await js.object_store("covers"), name, source)
        case ["download", name, path]:
            with await asyncio.to_thread(lambda: open(path, "wb")) as target:
                await download(await js.object_store("covers"), name, target)
        case ["serve"]:
            await serve(nc, {b"dune": b"9.90"})
            await stop.wait()
        case _:
            raise ValueError(USAGE)


async def main() -> None:
    stop = asyncio.Event()

    async def on_close() -> None:
        stop.set()

    nc = await connect(on_close)
    for number in (signal.SIGINT, signal.SIGTERM):
        asyncio.get_running_loop().add_signal_handler(number, stop.set)
    await run(nc, sys.argv[1:], stop)
    if nc.is_closed:
        raise ConnectionError(f"connection closed: {nc.last_error}")
    await nc.drain()


if __name__ == "__main__":
    asyncio.run(main())
