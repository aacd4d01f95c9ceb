/** @import { NatsConnection } from "@nats-io/nats-core" */
import { Svcm } from "@nats-io/services";

/** @param {NatsConnection} nc @param {Map<string, string>} prices */
export async function serve(nc, prices) {
  const service = await new Svcm(nc).add({ name: "prices", version: "1.0.0" });
  service.addGroup("prices").addEndpoint("quote", (error, request) => {
    if (error) throw error;
    const price = prices.get(request.string());
    if (price) request.respond(price);
    else request.respondError(404, "no such book");
  });
}
