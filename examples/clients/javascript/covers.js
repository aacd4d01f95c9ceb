/** @import { ObjectStore } from "@nats-io/obj" */
import { createReadStream, createWriteStream } from "node:fs";
import { Readable } from "node:stream";
import { pipeline } from "node:stream/promises";

/** @param {ObjectStore} covers @param {string} name @param {string} path */
export async function upload(covers, name, path) {
  await covers.put({ name }, Readable.toWeb(createReadStream(path)));
}

/** @param {ObjectStore} covers @param {string} name @param {string} path */
export async function download(covers, name, path) {
  const object = await covers.get(name);
  if (!object) throw new Error(`object not found: ${name}`);
  await pipeline(object.data, createWriteStream(path));
  const error = await object.error;
  if (error) throw error;
}
