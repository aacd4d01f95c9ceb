from nats.js.errors import KeyNotFoundError, KeyWrongLastSequenceError
from nats.js.kv import KeyValue


async def restock(stock: KeyValue, book: str, copies: int) -> None:
    for _ in range(20):
        try:
            try:
                entry = await stock.get(book)
            except KeyNotFoundError:
                await stock.create(book, b"%d" % copies)
            else:
                count = int(entry.value or b"0")
                await stock.update(book, b"%d" % (count + copies), last=entry.revision)
        except KeyWrongLastSequenceError:
            continue
        return
    raise RuntimeError(f"too many concurrent updates of {book}")


async def watch(stock: KeyValue) -> None:
    async for entry in await stock.watchall(ignore_deletes=True):
        if entry is not None:  # None follows the initial values
            print(entry.key, entry.value.decode(), flush=True)
