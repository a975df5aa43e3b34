// 'go test ./integration/sdk' runs these tests against a node, with a pod's variables.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { randomBytes } from "node:crypto";
import dns from "node:dns";
import { once } from "node:events";
import { readFileSync, rmSync, writeFileSync } from "node:fs";
import http, { createServer } from "node:http";
import { createRequire } from "node:module";
import { Socket } from "node:net";
import { test } from "node:test";
import { inspect, promisify } from "node:util";
import { runInNewContext } from "node:vm";

import { BatchError, Client, Envelope, LockstepError } from "./client.js";

const client = Client.fromEnv();
const ROW = { row: "17" };
const TEXT = Buffer.from([0, 255]);

async function mock(t, handler) {
  const server = createServer(handler).listen(0, "127.0.0.1");
  await once(server, "listening");
  t.after(() => server.close().closeAllConnections());
  return Object.assign(server, { url: `http://127.0.0.1:${server.address().port}` });
}

const answer = (request, response) => response.end("{}");
const freeze = () => {};

test("encryption", async () => {
  const { ciphertext, keyId, keyVersion } = await client.encrypt("alias/app", TEXT, ROW);
  assert.equal(keyVersion, 1);
  assert.deepEqual(await client.decrypt(ciphertext, ROW, { key: keyId }), TEXT);
  await assert.rejects(client.decrypt(ciphertext), { code: "invalid_ciphertext", status: 400, requestId: /\w/ });
});

test("re-encryption keeps the context", async () => {
  const key = await client.generateDataKey("alias/app", ROW);
  assert.equal(key.plaintext.length, 32);
  assert.doesNotMatch(inspect(key), /plaintext/);

  let moved = await client.reEncrypt("alias/app", key.ciphertext, ROW);
  assert.deepEqual(await client.decrypt(moved.ciphertext, ROW), key.plaintext);
  moved = await client.reEncrypt("alias/app", key.ciphertext, ROW, { newContext: {} });
  assert.deepEqual(await client.decrypt(moved.ciphertext), key.plaintext);
});

test("batches are split by count and size", async () => {
  assert.equal((await client.generateDataKeyBatch("alias/app", Array(1001), { size: 16 })).length, 1001);
  assert.deepEqual(await client.decryptBatch([]), []);

  const items = Array.from(Array(300), (_, row) => [randomBytes(4096), { row: String(row) }]);
  const withContexts = (results) => results.map(({ ciphertext }, row) => [ciphertext, items[row][1]]);
  const moved = await client.reEncryptBatch("alias/app", withContexts(await client.encryptBatch("alias/app", items)));
  assert.deepEqual(await client.decryptBatch(withContexts(moved)), items.map(([plaintext]) => plaintext));
});

test("a failed item fails the batch", async () => {
  const { ciphertext } = await client.encrypt("alias/app", TEXT);
  const error = await client.decryptBatch([[ciphertext], [ciphertext, ROW]]).catch((error) => error);
  assert.ok(error instanceof BatchError);
  assert.deepEqual([error.results[0], error.results[1].code], [TEXT, "invalid_ciphertext"]);
  assert.doesNotMatch(inspect(error), /Buffer/);
});

test("signatures", async () => {
  const raw = { signatureFormat: "raw" };
  const signature = await client.sign("alias/sign", TEXT, "ECDSA_SHA_256", raw);
  assert.equal(signature.length, 64);
  assert.equal(await client.verify("alias/sign", TEXT, signature, "ECDSA_SHA_256", raw), true);
  await assert.rejects(client.verify("alias/sign", signature, signature, "ECDSA_SHA_256", raw),
    { code: "invalid_signature" });
  assert.equal((await client.getPublicKey("alias/sign")).jwk.crv, "P-256");
});

test("secrets", async () => {
  const name = "kv/javascript/a+b@c";
  assert.equal(await client.putSecret(name, { password: "häßlich" }, { cas: 0 }), 1);
  await assert.rejects(client.putSecret(name, {}, { cas: 0 }), { code: "invalid_state" });
  for (let i = 0; i < 2; i++) {
    assert.equal(await client.putSecret(name, Buffer.from('{"a":1}'), { idempotencyKey: name }), 2);
  }

  assert.equal((await client.getSecret(name)).value.toString(), '{"a":1}');
  const first = await client.getSecret(name, { version: 1 });
  assert.deepEqual(first.fields, { password: "häßlich" });
  assert.doesNotMatch(inspect(first), /password|Buffer/);
});

test("numbers keep their digits", async () => {
  const name = "kv/javascript/numbers";
  const value = '{"id":1098765432109876543,"rate":[0.1234567890123456789012,1e400,1e21],"plain":-0.5,"text":"\\"1"}';
  await client.putSecret(name, Buffer.from(value));
  const { fields } = await client.getSecret(name);
  assert.deepEqual([fields.id, fields.plain, fields.text], [1098765432109876543n, -0.5, '"1']);
  assert.equal(`${fields.rate[0]}`, "0.1234567890123456789012");
  await client.putSecret(name, { ...fields });
  assert.equal((await client.getSecret(name)).value.toString(), value);
});

test("an oversized write is refused", async () => {
  await assert.rejects(client.putSecret("kv/javascript/large", { a: "a".repeat(20 << 20) }), { code: "too_large" });
});

test("a response that is not JSON", async () => {
  assert.match(String(await client.call("GET", "/metrics")), /lockstep_/);
});

test("arguments that would be lost are refused", async () => {
  for (const call of [
    () => client.encrypt("alias/app", "text"),
    () => client.encrypt("alias/app", TEXT, new Map([["row", "17"]])),
    () => client.encrypt("alias/app", TEXT, { row: undefined }),
    () => client.generateDataKeyBatch("alias/app", 3),
    () => client.putSecret("kv/a", { password: undefined }),
    () => client.putSecret("kv/a", JSON.parse('{"id": 1234567890123456789}')),
    () => client.putSecret("kv/a", {}, { cas: undefined }),
    () => client.putSecret("kv/a", {}, 3),
    () => client.putSecret("kv/a", {}, { cas: NaN }),
    () => client.putSecret("kv/a", {}, { version: 3 }),
    () => client.getSecret(undefined),
  ]) {
    await assert.rejects(call, TypeError, String(call));
  }
});

test("each fault of a setting names its variable but not its value", async () => {
  for (const name of ["addr", "cacert", "clientCert", "clientKey", "sessionToken", "secretAccessKey", "region",
    "account", "site", "profile", "webIdentityTokenFile"]) {
    const call = async () => Client.fromEnv({ [name]: "hunter2\n" }).encrypt("alias/app", TEXT);
    const printed = inspect(await call().catch((error) => error));
    assert.match(printed, new RegExp(`LOCKSTEP_${name.replace(/[A-Z]/g, "_$&").toUpperCase()}`));
    assert.doesNotMatch(printed, /hunter2/);
  }
});

test("a huge file is refused", (t) => {
  const huge = `${process.env.LOCKSTEP_CACERT}.${process.pid}`;
  t.after(() => rmSync(huge));
  writeFileSync(huge, readFileSync(process.env.LOCKSTEP_CACERT) + "\n".repeat(16 << 20));
  for (const cacert of [huge, "/dev/zero"]) assert.throws(() => Client.fromEnv({ cacert }), /LOCKSTEP_CACERT.*EFBIG/);
});

test("overrides", async (t) => {
  t.after(() => ["LOCKSTEP_SESSION_TOKEN", "LOCKSTEP_REGION"].forEach((name) => delete process.env[name]));
  process.env.LOCKSTEP_SESSION_TOKEN = "wrong";
  process.env.LOCKSTEP_REGION = "xx-nowhere-1";

  await Client.fromEnv({ role: "pod", region: "" }).encrypt("alias/app", TEXT);
  await assert.rejects(Client.fromEnv({ role: "pod", region: undefined }).encrypt("alias/app", TEXT), /region/i);
});

test("plain HTTP stays on this machine", () => {
  for (const host of ["127.0.0.2:8200", "[::1]", "LocalHost", "host.docker.internal:8200"]) {
    assert.doesNotThrow(() => new Client({ addr: `http://${host}`, sessionToken: "t" }));
  }
  for (const host of ["kms1:8200", "10.0.0.1", "127.0.0.1.example.com"]) {
    assert.throws(() => new Client({ addr: `http://${host}`, sessionToken: "t" }), /use https/);
  }
});

test("printing hides credentials", async () => {
  const addr = process.env.LOCKSTEP_ADDR.replace("//", "//user:hunter2@");
  const other = Client.fromEnv({ addr: [addr], sessionToken: "hunter2" });
  const error = await other.encrypt("alias/app", TEXT).catch((error) => error);
  assert.equal(error.code, "unauthenticated");
  assert.doesNotMatch(inspect([other, error], { depth: null, showHidden: true }), /hunter2/);
});

test("a crowd shares few connections, and waits for a frozen node once", async (t) => {
  const [frozen, healthy] = [await mock(t, freeze), await mock(t, answer)];
  const seen = { frozen: 0, healthy: 0 };
  frozen.on("request", () => seen.frozen++);
  healthy.on("connection", () => seen.healthy++);

  const mocked = new Client({ addr: [frozen.url, healthy.url], sessionToken: "t" });
  await Promise.all(Array.from(Array(300), () => mocked.call("POST", "/v1/random")));
  assert.ok(seen.frozen <= 32 && seen.healthy <= 64, inspect(seen));
});

test("a lost connection does not fail a backlog that is older than the time for retries", async (t) => {
  let requests = 0;
  const node = await mock(t, (request, response) => {
    const number = ++requests;
    if (number <= 32) setTimeout(() => number === 1 ? request.socket.destroy() : answer(request, response), 1100);
    else answer(request, response);
  });

  const mocked = new Client({ addr: node.url, sessionToken: "t", retryForMs: 1000, timeoutMs: 30_000 });
  const results = await Promise.allSettled(Array.from(Array(100), () => mocked.call("POST", "/v1/random")));
  assert.equal(results.filter(({ status }) => status === "rejected").length, 1);
});

test("aborted calls leave the queue without a connection", async (t) => {
  const node = await mock(t, answer);
  let connections = 0;
  node.on("connection", () => connections++);
  const mocked = new Client({ addr: node.url, sessionToken: "t" });

  const controller = new AbortController();
  node.once("request", () => controller.abort());
  const { signal } = controller;
  await Promise.allSettled(Array.from(Array(300), () => mocked.call("POST", "/v1/random", {}, { signal })));
  await mocked.call("POST", "/v1/random");
  assert.ok(connections <= 33, `${connections} connections`);
});

test("a failed node regains its place", async (t) => {
  const [failing, healthy] = [await mock(t, (request) => request.destroy()), await mock(t, answer)];
  let attempts = 0;
  failing.on("request", () => attempts++);
  const mocked = new Client({ addr: [failing.url, healthy.url], sessionToken: "t" });
  await mocked.call("POST", "/v1/random");
  await mocked.call("POST", "/v1/random");
  assert.equal(attempts, 1);

  const later = performance.now() + 301_000;
  t.mock.method(performance, "now", () => later);
  await mocked.call("POST", "/v1/random");
  assert.equal(attempts, 2);
});

test("an early renewal may fail", async (t) => {
  const expiration = new Date(Date.now() + 3_600_000);
  const node = await mock(t, (request, response) => {
    if (!request.url.includes("assume-role")) return response.end(JSON.stringify(request.headers));
    node.emit("login");
    response.statusCode = Date.now() < expiration - 1_800_000 ? 200 : 403;
    response.end(JSON.stringify({ session_token: "first", expiration }));
  });
  const mocked = Client.fromEnv({ addr: node.url });
  await mocked.call("POST", "/v1/random");

  t.mock.method(Date, "now", () => expiration - 600_000);
  const login = once(node, "login", { signal: AbortSignal.timeout(10_000) });
  assert.equal((await mocked.call("POST", "/v1/random")).authorization, "Bearer first");
  await login;
});

test("a response that never ends the request times out", async (t) => {
  const upgrade = "HTTP/1.1 101 X\r\nConnection: upgrade\r\nUpgrade: x\r\n\r\n";
  const node = await mock(t, (request) => request.socket.write(upgrade));
  const mocked = new Client({ addr: node.url, sessionToken: "t", timeoutMs: 200, retryForMs: 0 });
  await assert.rejects(mocked.call("POST", "/v1/random"), { code: "unavailable" });
});

test("timeoutMs also limits a lookup", { timeout: 10_000 }, async (t) => {
  t.mock.method(dns, "lookup", freeze);
  const mocked = new Client({ addr: "https://hung.test", sessionToken: "t", timeoutMs: 200, retryForMs: 0 });
  await assert.rejects(mocked.call("POST", "/v1/random"), { code: "unavailable", message: /timed out/ });
});

test("an aborted call", async (t) => {
  const frozen = await mock(t, freeze);
  const mocked = new Client({ addr: frozen.url, sessionToken: "t" });
  const abortOnArrival = (path) => {
    const controller = new AbortController();
    frozen.once("request", () => controller.abort());
    return mocked.call("POST", path, {}, { signal: controller.signal });
  };

  await assert.rejects(abortOnArrival("/v1/random"), { name: "AbortError" });
  await assert.rejects(abortOnArrival("/v1/keys"), { code: "outcome_unknown", idempotencyKey: /\w/ });
});

test("a write that is aborted while it connects is never sent", async (t) => {
  const node = await mock(t, answer);
  const paths = [];
  node.on("request", (request) => paths.push(request.url));
  const mocked = new Client({ addr: node.url, sessionToken: "t" });

  const controller = new AbortController();
  const aborted = mocked.call("POST", "/v1/sys/root-access-key", {}, { signal: controller.signal });
  controller.abort();
  await assert.rejects(aborted, { name: "AbortError" });
  await mocked.call("POST", "/v1/keys");
  assert.deepEqual(paths, ["/v1/keys"]);
});

test("neither an idle connection nor an abandoned login keeps the process alive", async (t) => {
  const frozen = await mock(t, freeze);
  const program = `import { Client } from ${JSON.stringify(new URL("client.js", import.meta.url))};
    await Client.fromEnv().call("GET", "/v1/caller-identity");
    const stuck = Client.fromEnv({ addr: "${frozen.url}", timeoutMs: 600_000 });
    await stuck.getSecret("kv/a", { signal: AbortSignal.timeout(200) }).catch((error) => console.log(error.name));`;

  const args = ["--input-type=module", "--eval", program];
  const { stdout } = await promisify(execFile)(process.execPath, args, { timeout: 30_000 });
  assert.equal(stdout, "TimeoutError\n");
});

async function newEnvelope(name) {
  const alias = `alias/javascript-${name}`;
  const { key } = await client.call("POST", "/v1/keys", { alias_name: alias });
  return { alias, key, envelope: new Envelope(client, alias) };
}

const outcomes = (batch) => batch.then(assert.fail, ({ results }) => results.map((result) => result.code ?? result));

test("envelopes have any size", async () => {
  const envelope = new Envelope(client, "alias/app");
  for (const plaintext of [Buffer.alloc(0), TEXT, randomBytes(17 << 20)]) {
    const stored = await envelope.encrypt(plaintext, TEXT);
    assert.equal(stored.length, plaintext.length + 180);
    assert.ok(plaintext.equals(await envelope.decrypt(new Uint8Array(stored), TEXT)));
    await assert.rejects(envelope.decrypt(stored), { code: "invalid_ciphertext" });
  }
  await assert.rejects(envelope.encrypt("text"), TypeError);
  await assert.rejects(envelope.encrypt(TEXT, "text"), TypeError);
});

test("a damaged envelope fails alone", async () => {
  const envelope = new Envelope(client, "alias/app");
  const stored = await envelope.encrypt(TEXT);
  const damaged = [...stored.keys()].flatMap((i) =>
    [stored.subarray(0, i), stored.map((byte, at) => at === i ? byte ^ 1 : byte)]);
  for (let i = 0; i < damaged.length; i += 7) await assert.rejects(envelope.decrypt(damaged[i]), LockstepError);

  const results = await outcomes(envelope.decryptBatch([...damaged, stored].map((one) => [one])));
  assert.deepEqual(results.pop(), TEXT);
  assert.deepEqual(new Set(results), new Set(["invalid_ciphertext", "incorrect_key"]));
});

test("envelopes of other keys are refused", async (t) => {
  const { alias, key, envelope } = await newEnvelope("own");
  const foreign = await new Envelope(client, "alias/app").encrypt(TEXT);
  const rows = [foreign, foreign, await envelope.encrypt(TEXT)];
  await assert.rejects(envelope.decrypt(foreign), { code: "incorrect_key" });

  const call = t.mock.method(client, "call");
  for (const name of [alias, key.arn, key.key_id]) {
    const named = new Envelope(client, name);
    assert.deepEqual(await outcomes(named.decryptBatch(rows.map((row) => [row]))),
      ["incorrect_key", "incorrect_key", TEXT]);
    const [refused, , moved] = await outcomes(named.reEncryptBatch(rows));
    assert.equal(refused, "incorrect_key");

    call.mock.resetCalls();
    assert.deepEqual(await named.decryptBatch(Array(100).fill([moved])), Array(100).fill(TEXT));
    assert.equal(call.mock.callCount(), name === alias ? 2 : 1);
  }
});

test("require gives the same classes", () => {
  assert.deepEqual(createRequire(import.meta.url)("lockstep-kms"), { BatchError, Client, Envelope, LockstepError });
});

test("bytes from another realm", async () => {
  const { ciphertext } = await client.encrypt("alias/app", runInNewContext("new Uint8Array([0, 255])"));
  assert.deepEqual(await client.decrypt(ciphertext), TEXT);
});

test("an HTTP mock gets the request before it connects", async (t) => {
  const { request } = http;
  let ended;
  t.mock.method(http, "request", (options) => {
    const outgoing = request(options);
    return outgoing.once("socket", () => ended = outgoing.writableEnded);
  });
  await Client.fromEnv({ addr: (await mock(t, answer)).url, sessionToken: "a" }).call("POST", "/v1/random", {});
  assert.equal(ended, true);
});

test("a mock's socket tells a lost write from an unsent one", async (t) => {
  class MockSocket extends Socket {}
  const { request } = http;
  t.mock.method(http, "request", ({ host, port, method, path, headers }) => {
    const createConnection = () => new MockSocket().connect({ host, port });
    return request({ method, path, headers, createConnection });
  });
  const write = (addr) => Client.fromEnv({ addr, sessionToken: "a", retryForMs: 0 }).putSecret("kv/a", {});

  const server = await mock(t, (incoming) => incoming.socket.destroy());
  await assert.rejects(write(server.url), { code: "outcome_unknown" });
  await once(server.close(), "close");
  await assert.rejects(write(server.url), { code: "unavailable" });
});

/** Runs a module that has Client, and returns its output. */
async function runModule(program, env = {}) {
  const entry = JSON.stringify(new URL("client.js", import.meta.url));
  const args = ["--input-type=module", "--eval", `import { Client } from ${entry}; ${program}`];
  const options = { timeout: 30_000, env: { ...process.env, ...env } };
  return (await promisify(execFile)(process.execPath, args, options)).stdout;
}

const printKeyVersion = "console.log((await Client.fromEnv().encrypt('alias/app', Buffer.from('a'))).keyVersion);";

test("fake timers do not end a call", async () => {
  const fake = "(await import('node:test')).mock.timers?.enable();";
  assert.equal(await runModule(fake + printKeyVersion), "1\n");
});

test("NODE_EXTRA_CA_CERTS", async () => {
  const env = { LOCKSTEP_CACERT: "", NODE_EXTRA_CA_CERTS: process.env.LOCKSTEP_CACERT };
  assert.equal(await runModule(printKeyVersion, env), "1\n");
});
