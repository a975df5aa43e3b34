// envelope.mjs encrypt|decrypt <input >output
import { buffer } from "node:stream/consumers";

import { Client, Envelope } from "./client/client.js";

const envelope = new Envelope(Client.fromEnv(), "alias/app");
process.stdout.write(await envelope[process.argv[2]](await buffer(process.stdin), Buffer.from("orders.iban")));
