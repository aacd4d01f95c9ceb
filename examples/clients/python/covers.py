import io

from nats.js.object_store import ObjectStore


async def upload(covers: ObjectStore, name: str, file: io.BufferedIOBase) -> None:
    await covers.put(name, file)


async def download(covers: ObjectStore, name: str, file: io.BufferedIOBase) -> None:
    await covers.get(name, writeinto=file)
