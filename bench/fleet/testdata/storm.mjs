// Makes the calls that storm_callers.go orders.
import { createInterface } from "node:readline";

import { Client } from "../../../sdk/javascript/client.js";

const [count, key] = process.argv.slice(2);
const clients = Array.from({ length: Number(count) }, () => Client.fromEnv());

console.log("ready");
for await (const line of createInterface(process.stdin)) {
  const [id, client] = line.split(" ");
  clients[Number(client)].encrypt(key, Buffer.alloc(32)).then(() => console.log(id, "1"), () => console.log(id, "0"));
}
