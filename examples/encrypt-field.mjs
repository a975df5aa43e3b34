// Encrypts one field of a record through the REST API, with Node 20 or later: node encrypt-field.mjs
//
// The encryption context says which record the field belongs to. A ciphertext that is copied to another record fails
// to decrypt there.
import { Client } from "../sdk/javascript/client.js"; // Once the client is installed, import "lockstep-kms".

const client = Client.fromEnv({ site: "", profile: "" }); // Ignore these variables, which the client does not support.
const ann = { table: "customers", id: "17", field: "iban" };
const bob = { table: "customers", id: "18", field: "iban" };

const { ciphertext } = await client.encrypt("alias/app", Buffer.from("DE89 3704 0044 0532 0130 00"), ann);
console.log("record 17:", (await client.decrypt(ciphertext, ann)).toString());
await client.decrypt(ciphertext, bob).catch((error) => {
  if (error.code !== "invalid_ciphertext") throw error;
  console.log("record 18: it does not open");
});
