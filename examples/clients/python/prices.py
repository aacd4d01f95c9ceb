from nats import micro
from nats.aio.client import Client
from nats.micro.request import Request


async def serve(nc: Client, prices: dict[bytes, bytes]) -> None:
    async def quote(request: Request) -> None:
        if request.data in prices:
            await request.respond(prices[request.data])
        else:
            await request.respond_error("404", "no such book")

    service = await micro.add_service(nc, name="prices", version="1.0.0")
    await service.add_group(name="prices").add_endpoint(name="quote", handler=quote)
