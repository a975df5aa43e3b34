// A client of Lockstep's REST API that fails over between nodes. types.d.cts describes its methods, and
// docs/integrations/rest.md has the settings and the retry rules.
//
// This is CommonJS, so that import and require get the same classes. It loads nothing itself, because a bundle in ESM
// format has no require. Instead, client.js and client.cjs pass it Node's modules.
"use strict";

/**
 * @typedef {import("./types.cjs").Client} API
 * @typedef {import("./types.cjs").Envelope} EnvelopeAPI
 * @typedef {import("./types.cjs").Settings} Settings
 * @typedef {import("./types.cjs").WriteOptions} Options
 * @typedef {{header: string, renewAt: number, expiresAt: number}} Session
 * @typedef {{wrapped: Buffer, payload: Buffer}} EnvelopeParts
 * @typedef {{
 *   crypto: typeof import("node:crypto"), dns: typeof import("node:dns"), events: typeof import("node:events"),
 *   fs: typeof import("node:fs"), http: typeof import("node:http"), https: typeof import("node:https"),
 *   net: typeof import("node:net"), os: typeof import("node:os"), path: typeof import("node:path"),
 *   perfHooks: typeof import("node:perf_hooks"), consumers: typeof import("node:stream/consumers"),
 *   timers: typeof import("node:timers"), tls: typeof import("node:tls"), util: typeof import("node:util"),
 * }} Builtins
 */

/** @type {Builtins} */
let builtin;

/** @param {Builtins} modules */
module.exports = (modules) => {
  builtin ??= { ...modules, timers: { ...modules.timers } }; // An application's tests may later fake the timers.
  return { BatchError, Client, Envelope, LockstepError };
};

const SETTINGS = ["addr", "cacert", "account", "region", "site", "profile", "spread"];
const CREDENTIALS = [["sessionToken"], ["accessKeyId", "secretAccessKey"], ["clientCert", "clientKey"],
  ["role", "webIdentityTokenFile"]];

// The first pattern that matches "METHOD PATH" gives a route's timeout and kind. A route of the kind "once" concerns
// one node or cannot be repeated, so it is sent once, to the first address.
const ROUTES = [
  { seconds: 2, kind: "read", pattern: whole("POST /v1/(random|(keys/[^/]+/)?((en|de|re-en)crypt|generate-data-key" +
    "|sign|verify|generate-mac|verify-mac|derive-shared-secret|(en|de)capsulate)(-batch|-without-plaintext)?)" +
    "|GET /v1/keys/[^/]+/get-public-key") },
  { seconds: 15, kind: "read", pattern: whole("POST /v1/(keys/[^/]+/|policy/)?(generate-data-key-pair[^/]*|who-can" +
    "|get-parameters-for-import|(list|describe)-access)" +
    "|GET /v1/(audit/events|sys/(destruction|locked-keys|snapshot))") },
  { seconds: 15, kind: "once", pattern: whole("\\w+ /(metrics|v1/sys/(health|seal-status|init|unseal|seal|failover" +
    "|collect.*|snapshot/(restore|merge)))|POST /v1/sys/auto-unseal") },
  { seconds: 3, kind: "read", pattern: whole("GET .*|POST /v1/(assume-role[^/]*|get-session-token|redeem-login" +
    "|get-resources|policy/simulate)") },
];
const WRITE = { seconds: 5, kind: "write" };
const OPEN = whole("\\w+ /v1/(assume-role-with-web-identity|redeem-login|openapi\\.json" +
  "|sys/(health|seal-status|init|unseal|failover|collect.*|root-access-key))");
const NOT_JSON = ["GET /metrics", "GET /v1/sys/snapshot"];

const MAY_LAST = ["conflict", "custom_key_store_failed", "issuer_unreachable"]; // These get three attempts.
const MAY_HAVE_APPLIED = ["outcome_unknown", "audit_blocked", "internal"];
// A retry of a write that has been applied never gets these codes.
const NOT_APPLIED = ["invalid_state", "already_exists", "idempotency_mismatch", "validation", "too_large"];
const NOT_CONNECTED = /^(ECONNREFUSED|ENOTFOUND|EAI_AGAIN|ENETUNREACH|EHOSTUNREACH)$|CERT|^UNABLE_TO_/;
const LONGEST_CALL = 300_000; // The cluster remembers an idempotency key for longer.
const AVOID_FOR = 300_000; // After this time, a node that failed regains its place in the list.
const LONGEST_LOOKUP = 12_000; // enough if two of three name servers are down
const MAX_RESPONSE = 16 << 20;
const MAX_PEM = 16 << 20;
const MAX_BATCH_BYTES = 60 << 10; // A node serves fewer requests at a time if they exceed 64 KiB.

const NONCE = 12;
const TAG = 16;
const KEY_FIELD = 0x1a; // Tink encrypts a data key as the protobuf message AesGcmKey, which has only this field.

class LockstepError extends Error {
  /** @type {string | undefined} */
  reason;
  retryAfterMs = 0;

  /** @param {string} code @param {string} detail @param {number} [status] @param {string} [requestId] */
  constructor(code, detail, status, requestId) {
    const facts = [code, status && `status ${status}`, requestId && `request ${requestId}`];
    super(`${detail} (${facts.filter(Boolean).join(", ")})`);
    this.code = code;
    this.status = status;
    this.requestId = requestId;
    this.detail = detail;
    Object.defineProperty(this, "detail", { enumerable: false });
  }

  get name() {
    return this.constructor.name;
  }
}

class BatchError extends LockstepError {
  /** @param {unknown[]} results */
  constructor(results) {
    const failed = results.filter((result) => result instanceof LockstepError);
    const first = /** @type {LockstepError} */ (failed[0]);
    const count = `${failed.length} of ${results.length} items failed.`;
    super(first.code, `${count} Item ${results.indexOf(first)}: ${first.detail}`);
    this.results = results;
    Object.defineProperty(this, "results", { enumerable: false }); // They may be plaintexts, and errors get logged.
  }
}

/** @implements {API} */
class Client {
  #nodes;
  #order; // #nodes in the order of LOCKSTEP_SPREAD
  #timeoutMs;
  #retryForMs;
  /** @type {Record<string, string>} */
  #headers = { "User-Agent": "lockstep-javascript", "Content-Type": "application/json" };
  /** @type {Session} */
  #session = { header: "", renewAt: Infinity, expiresAt: Infinity };
  #role = "";
  #tokenFile = "";
  /** @type {Promise<void> | undefined} */
  #login;

  /** @param {Settings} settings */
  constructor(settings = {}) {
    refuseUnknown(settings, [...SETTINGS, ...CREDENTIALS.flat(), "timeoutMs", "retryForMs"]);
    const { addr = "", sessionToken, accessKeyId, secretAccessKey, role, webIdentityTokenFile, account, region } =
      settings;
    if (settings.profile) {
      throw new TypeError("only the lockstep command reads LOCKSTEP_PROFILE: unset it, and set LOCKSTEP_ADDR");
    }
    if (settings.site) {
      throw new TypeError("this client does not support LOCKSTEP_SITE: unset it, and put the site's nodes first in " +
        "LOCKSTEP_ADDR");
    }

    const tls = new TLS(settings);
    const urls = (typeof addr === "string" ? addr.split(",") : addr).map((url) => url.trim()).filter(Boolean);
    this.#nodes = (urls.length ? urls : [""]).map((url, index) => new Node(url, index, tls));
    this.#order = spread(this.#nodes, String(settings.spread || 0));
    this.#timeoutMs = settings.timeoutMs;
    this.#retryForMs = settings.retryForMs ?? 10_000;
    if (account) this.#headers["Lockstep-Account"] = printable(account, "LOCKSTEP_ACCOUNT");
    if (region) this.#headers["Lockstep-Region"] = printable(region, "LOCKSTEP_REGION");

    if (sessionToken) {
      this.#session.header = `Bearer ${printable(sessionToken, "LOCKSTEP_SESSION_TOKEN")}`;
    } else if (accessKeyId || secretAccessKey) {
      if (!accessKeyId || !secretAccessKey) {
        throw new TypeError("set both LOCKSTEP_ACCESS_KEY_ID and LOCKSTEP_SECRET_ACCESS_KEY");
      }
      this.#session.header = `Basic ${base64(Buffer.from(`${accessKeyId}:${secretAccessKey}`))}`;
    } else if (!settings.clientCert) {
      if (!role || !webIdentityTokenFile) {
        throw new TypeError("set LOCKSTEP_ACCESS_KEY_ID and LOCKSTEP_SECRET_ACCESS_KEY, or LOCKSTEP_ROLE and " +
          "LOCKSTEP_WEB_IDENTITY_TOKEN_FILE; under 'lockstep run', add --keep-credentials");
      }
      const arn = `arn:aws:iam::${account || "000000000000"}:role/${role.replace(/^role\//, "")}`;
      this.#role = role.startsWith("arn:") ? role : arn;
      this.#tokenFile = webIdentityTokenFile;
      this.#session.expiresAt = 0;
    }
  }

  /** @param {Settings} [overrides] */
  static fromEnv(overrides = {}) {
    const given = Object.fromEntries(Object.entries(overrides).filter(([, value]) => (value ?? null) !== null));
    const kinds = CREDENTIALS.filter((names) => names.some((name) => given[name]));
    const names = [SETTINGS, ...kinds.length ? kinds : CREDENTIALS].flat();
    const variable = (/** @type {string} */ name) => `LOCKSTEP_${name.replace(/[A-Z]/g, "_$&").toUpperCase()}`;
    return new Client({ ...Object.fromEntries(names.map((name) => [name, process.env[variable(name)]])), ...given });
  }

  close() {
    for (const node of this.#nodes) node.close();
  }

  /** @type {API["encrypt"]} */
  async encrypt(key, plaintext, context, options = {}) {
    const { algorithm, ...rest } = plain(options);
    const body = item(context, { plaintext: base64(plaintext), encryption_algorithm: algorithm });
    return encrypted(await this.call("POST", keyPath(key, "encrypt"), body, rest));
  }

  /** @type {API["decrypt"]} */
  async decrypt(ciphertext, context, options = {}) {
    const { key, algorithm, ...rest } = plain(options);
    const body = item(context, { ciphertext: base64(ciphertext), encryption_algorithm: algorithm });
    const path = key === undefined ? "/v1/decrypt" : keyPath(key, "decrypt");
    return plaintext(await this.call("POST", path, body, rest));
  }

  /** @type {API["generateDataKey"]} */
  async generateDataKey(key, context, options = {}) {
    const { size = 32, ...rest } = plain(options);
    const body = item(context, { number_of_bytes: size });
    return dataKey(await this.call("POST", keyPath(key, "generate-data-key"), body, rest));
  }

  /** @type {API["reEncrypt"]} */
  async reEncrypt(key, ciphertext, context, options = {}) {
    const { newContext, ...rest } = plain(options);
    const body = { ciphertext: base64(ciphertext), source_encryption_context: pairs(context),
      destination_encryption_context: pairs(newContext ?? context) };
    return encrypted(await this.call("POST", keyPath(key, "re-encrypt"), body, rest));
  }

  /** @type {API["encryptBatch"]} */
  async encryptBatch(key, items, options) {
    const bodies = [...items].map(([data, context]) => item(context, { plaintext: base64(data) }));
    return this.#batch(keyPath(key, "encrypt-batch"), bodies, encrypted, options);
  }

  /** @type {API["decryptBatch"]} */
  async decryptBatch(items, options) {
    const bodies = [...items].map(([data, context]) => item(context, { ciphertext: base64(data) }));
    return this.#batch("/v1/decrypt-batch", bodies, plaintext, options);
  }

  /** @type {API["generateDataKeyBatch"]} */
  async generateDataKeyBatch(key, contexts, options = {}) {
    const { size = 32, ...rest } = plain(options);
    const bodies = [...contexts].map((context) => item(context, { number_of_bytes: size }));
    return this.#batch(keyPath(key, "generate-data-key-batch"), bodies, dataKey, rest);
  }

  /** @type {API["reEncryptBatch"]} */
  async reEncryptBatch(key, items, options) {
    const bodies = [...items].map(([data, context]) => item(context, { ciphertext: base64(data) }));
    return this.#batch(keyPath(key, "re-encrypt-batch"), bodies, encrypted, options);
  }

  /** @type {API["sign"]} */
  async sign(key, message, algorithm, options = {}) {
    const { messageType, signatureFormat, ...rest } = plain(options);
    const body = { message: base64(message), signing_algorithm: algorithm, message_type: messageType,
      signature_format: signatureFormat };
    return Buffer.from((await this.call("POST", keyPath(key, "sign"), body, rest)).signature, "base64");
  }

  /** @type {API["verify"]} */
  async verify(key, message, signature, algorithm, options = {}) {
    const { messageType, signatureFormat, ...rest } = plain(options);
    const body = { message: base64(message), signature: base64(signature), signing_algorithm: algorithm,
      message_type: messageType, signature_format: signatureFormat };
    return (await this.call("POST", keyPath(key, "verify"), body, rest)).signature_valid === true;
  }

  /** @type {API["getPublicKey"]} */
  async getPublicKey(key, options) {
    const response = await this.call("GET", keyPath(key, "get-public-key"), undefined, options);
    return { der: Buffer.from(response.public_key, "base64"), keyId: response.key_id, jwk: response.jwk };
  }

  /** @type {API["getSecret"]} */
  async getSecret(name, options = {}) {
    const { version, ...rest } = plain(options);
    const query = version === undefined ? "" : `?version=${encodeURIComponent(version)}`;
    const response = await this.call("GET", `/v1/secrets/${segment(name)}/value${query}`, undefined, rest);
    const value = Buffer.from(response.value, "base64");
    const { version: found } = response.version;
    return printedAs({ version: found }, { value, fields: parseExactly(value.toString()), version: found });
  }

  /** @type {API["putSecret"]} */
  async putSecret(name, value, options = {}) {
    const { cas, ...rest } = plain(options);
    if ("cas" in options && !Number.isInteger(cas)) throw new TypeError("cas must be a version number");
    const bytes = builtin.util.types.isUint8Array(value) ? value : Buffer.from(stringifyExactly(plain(value)));
    const body = { value: base64(bytes), cas };
    return (await this.call("POST", `/v1/secrets/${segment(name)}/value`, body, rest)).version.version;
  }

  /** @type {API["call"]} */
  async call(method, path, body, options = {}) {
    refuseUnknown(options, ["signal", "idempotencyKey", "timeoutMs"]);
    const { signal, idempotencyKey, timeoutMs = this.#timeoutMs } = options;
    signal?.throwIfAborted();
    if (!/^[A-Za-z]+ \/[!-~]*$/.test(`${method} ${path}`)) {
      throw new TypeError("call needs an HTTP method, and a percent-encoded path such as /v1/keys/alias%2Fapp");
    }

    const request = new Request(method.toUpperCase(), path, body, this.#headers, timeoutMs, signal);
    if (request.writes) {
      request.headers["Idempotency-Key"] = printable(idempotencyKey || builtin.crypto.randomUUID(), "idempotencyKey");
    }

    try {
      return await waitFor(OPEN.test(request.route) ? this.#send(request) : this.#sendAuthorized(request), signal);
    } catch (error) {
      throw request.inDoubt || (request.writes && request.inFlight) ? unknown(request, error) : error;
    }
  }

  /** @type {(request: Request) => Promise<any>} */
  async #sendAuthorized(request) {
    await this.#authorize(request);
    try {
      return await this.#send(request);
    } catch (error) {
      // A write in doubt is not repeated, because a new session may be another caller.
      const rejected = error instanceof LockstepError && error.code === "unauthenticated";
      if (!rejected || !this.#role || request.inDoubt) throw error;
    }

    if (this.#session.header === request.headers.Authorization) this.#session.expiresAt = 0;
    await this.#authorize(request);
    return this.#send(request);
  }

  /** @type {(path: string, items: object[], convert: (result: any) => unknown, options?: Options) => Promise<any[]>} */
  async #batch(path, items, convert, options) {
    const results = [];
    for (const part of split(items)) {
      const response = await this.call("POST", path, { items: part }, options);
      if (response.results.length !== part.length) throw new RangeError("the response has another number of items");
      for (const result of response.results) {
        results.push(result.error ? new LockstepError(result.error.code, result.error.message) : convert(result));
      }
    }
    return allSucceeded(results);
  }

  /**
   * Tries each node once, and then goes on in rounds with pauses between them.
   * @type {(request: Request) => Promise<any>}
   */
  async #send(request) {
    const began = clock();
    let deadline = began + LONGEST_CALL;
    request.firstTurnAt = undefined;
    const order = request.path.startsWith("/v1/sys/") ? this.#nodes : this.#order; // Some must stay with one node.
    let untried = request.once ? this.#nodes.slice(0, 1) : order;
    const readyAt = this.#nodes.map(() => began);
    /** @type {LockstepError[]} */
    const errors = [];
    let refusals = 0;
    for (let pause = 100; ; pause = Math.min(2 * pause, 500)) {
      while (untried.length && clock() < deadline) {
        const node = untried.reduce((best, other) => other.rank() < best.rank() ? other : best);
        let error;
        try {
          request.isLastNode = untried.length === 1;
          return await node.attempt(request);
        } catch (caught) {
          if (!(caught instanceof LockstepError)) throw caught;
          error = errors[node.index] = caught;
        }

        request.inFlight = false;
        if (MAY_HAVE_APPLIED.includes(error.code) || error.reason === "response_lost") request.inDoubt = request.writes;
        if (NOT_APPLIED.includes(error.code)) request.inDoubt = false;
        if (MAY_LAST.includes(error.code)) refusals++;
        if (!isRetryable(error) || refusals === 3 || request.once) throw error;

        const rateLimited = error.status === 429 && error.reason !== "node_busy"; // That concerns all nodes.
        for (const { index } of rateLimited ? this.#nodes : [node]) {
          readyAt[index] = Math.max(readyAt[index], clock() + error.retryAfterMs);
        }
        untried = rateLimited ? [] : untried.filter((other) => other !== node);
      }

      deadline = Math.min(deadline, (request.firstTurnAt ?? began) + this.#retryForMs);
      const wait = Math.max(0, Math.min(...readyAt) - clock()) + pause * (1 + Math.random());
      if (clock() + wait >= deadline) throw combine(errors.filter(Boolean));
      await sleep(wait);
      untried = order.filter(({ index }) => readyAt[index] <= clock());
    }
  }

  /** @type {(request: Request) => Promise<void>} */
  async #authorize(request) {
    const session = this.#session;
    const now = Date.now(); // The monotonic clock stops while a machine is suspended.
    if (now >= session.expiresAt) {
      await this.#renew();
    } else if (now >= session.renewAt) {
      session.renewAt = now + Math.max(10_000, (session.expiresAt - now) / 2);
      this.#renew().catch(() => {}); // The session is still valid.
    }

    if (this.#session.header) request.headers.Authorization = this.#session.header;
  }

  /** Starts a login, or joins the running one. */
  #renew() {
    this.#login ??= this.#logIn().catch((error) => {
      const detail = `Logging in as ${this.#role}: ${error.detail ?? error.message}`;
      throw new LockstepError(error.code ?? "internal", detail, error.status, error.requestId);
    }).finally(() => this.#login = undefined);
    return this.#login;
  }

  async #logIn() {
    const file = builtin.fs.createReadStream(this.#tokenFile, { end: 1 << 20 });
    const content = await builtin.consumers.text(file).catch((error) => {
      // The path is omitted, because it may be a token that was set by mistake.
      const detail = `LOCKSTEP_WEB_IDENTITY_TOKEN_FILE must name a readable file: ${error.code}.`;
      throw new LockstepError("invalid_identity_token", detail);
    });

    const token = content.replace(/[^!-~]/g, ""); // also a byte order mark, and UTF-16
    if (!token) {
      throw new LockstepError("invalid_identity_token", "The file in LOCKSTEP_WEB_IDENTITY_TOKEN_FILE is empty.");
    }

    const body = {
      role_arn: this.#role,
      role_session_name: builtin.os.hostname().replace(/[^\w+=,.@-]/g, "-").slice(0, 64).padEnd(2, "-"),
      web_identity_token: token,
    };
    const request = new Request("POST", "/v1/assume-role-with-web-identity", body, this.#headers, this.#timeoutMs);
    const response = await this.#send(request);

    const now = Date.now();
    let life = Date.parse(response.expiration) - now;
    if (life <= 0) life = 300_000; // This machine's clock is ahead, which must not cause a login for every call.
    const header = `Bearer ${response.session_token}`;
    this.#session = { header, renewAt: now + life * 0.75, expiresAt: now + life * 0.98 };
  }
}

/**
 * Tink's KMS envelope: length of the next field (4 bytes) | encrypted data key | nonce | encrypted data | tag
 * @implements {EnvelopeAPI}
 */
class Envelope {
  #client;
  #key;

  /** @param {API} client @param {string} key */
  constructor(client, key) {
    segment(key); // Without a key, a decryption would accept any.
    this.#client = client;
    this.#key = key;
  }

  /** @type {EnvelopeAPI["encrypt"]} */
  async encrypt(plaintext, associatedData, options) {
    const message = builtin.crypto.randomBytes(2 + 32);
    message.set([KEY_FIELD, 32]);
    try {
      const nonce = builtin.crypto.randomBytes(NONCE);
      const cipher = builtin.crypto.createCipheriv("aes-256-gcm", message.subarray(2), nonce);
      const encrypted = applyCipher(cipher, buffer(plaintext), associatedData);
      cipher.final();
      const { ciphertext } = await this.#client.encrypt(this.#key, message, undefined, options);
      return joinEnvelope(ciphertext, nonce, ...encrypted, cipher.getAuthTag());
    } finally {
      message.fill(0);
    }
  }

  /** @type {EnvelopeAPI["decrypt"]} */
  async decrypt(ciphertext, associatedData, options) {
    const parts = splitEnvelope(ciphertext);
    if (parts instanceof LockstepError) throw parts;
    const plaintext = openEnvelope(await this.#unwrap(parts, options), parts, associatedData);
    if (plaintext instanceof LockstepError) throw plaintext;
    return plaintext;
  }

  /** @type {EnvelopeAPI["decryptBatch"]} */
  async decryptBatch(items, options) {
    const pairs = [...items];
    const all = pairs.map(([ciphertext]) => splitEnvelope(ciphertext));
    const id = await this.#findKeyId(all, options);
    const own = all.map((one) => one instanceof LockstepError || keyIdOf(one.wrapped) === id ? one : this.#foreign());
    return eachDataKey(own, (wrapped) => this.#client.decryptBatch(wrapped, options),
      (message, parts, index) => openEnvelope(message, parts, pairs[index][1]));
  }

  /** @type {EnvelopeAPI["reEncryptBatch"]} */
  async reEncryptBatch(ciphertexts, options) {
    const all = [...ciphertexts].map((one) => splitEnvelope(Buffer.from(buffer(one)))); // The caller may reuse it.
    return eachDataKey(all, (wrapped) => this.#client.reEncryptBatch(this.#key, wrapped, options),
      ({ ciphertext }, { wrapped, payload }) =>
        keyIdOf(ciphertext) === keyIdOf(wrapped) ? joinEnvelope(ciphertext, payload) : this.#foreign());
  }

  /** @type {(parts: EnvelopeParts, options?: Options) => Promise<Buffer>} */
  #unwrap({ wrapped }, options = {}) {
    return this.#client.decrypt(wrapped, undefined, { ...plain(options), key: this.#key });
  }

  /**
   * Returns the key's ID in hexadecimal, or "". For an alias, it decrypts data keys until one succeeds, because
   * describing the alias would need another permission. It replaces an item that fails with its error.
   * @type {(all: (EnvelopeParts | LockstepError)[], options?: Options) => Promise<string>}
   */
  async #findKeyId(all, options) {
    const match = this.#key.match(/^(?:arn:(?:[^:]*:){4}key\/)?(?:mrk-)?([0-9a-f-]{32,36})$/);
    if (match) return match[1].replaceAll("-", "");

    /** @type {Map<string, [EnvelopeParts, number][]>} */
    const byKey = new Map();
    all.forEach((parts, index) => {
      if (parts instanceof LockstepError) return;
      const id = keyIdOf(parts.wrapped);
      if (!byKey.get(id)?.push([parts, index])) byKey.set(id, [[parts, index]]);
    });

    for (const [id, candidates] of [...byKey].sort((a, b) => b[1].length - a[1].length)) {
      for (const [parts, index] of candidates) {
        try {
          (await this.#unwrap(parts, options)).fill(0);
          return id;
        } catch (error) {
          if (!(error instanceof LockstepError)) throw error;
          if (error.code === "incorrect_key") break;
          // The second code may concern only one version.
          if (error.code !== "invalid_ciphertext" && error.code !== "key_disabled") throw error;
          all[index] = error;
        }
      }
    }
    return "";
  }

  #foreign() {
    return new LockstepError("incorrect_key", `The envelope was not encrypted with ${this.#key}.`);
  }
}

/** @type {(envelope: Uint8Array) => EnvelopeParts | LockstepError} */
function splitEnvelope(envelope) {
  const bytes = buffer(envelope);
  const length = bytes.length < 4 ? 0 : bytes.readUInt32BE();
  const hasHeader = length >= 22 && bytes[4] === 1;
  if (!hasHeader || length > Math.min(4096, bytes.length - 4 - NONCE - TAG)) return invalidEnvelope();
  return { wrapped: bytes.subarray(4, 4 + length), payload: bytes.subarray(4 + length) };
}

/** @type {(wrapped: Buffer, ...payload: Buffer[]) => Buffer} */
function joinEnvelope(wrapped, ...payload) {
  const envelope = Buffer.concat([Buffer.alloc(4), wrapped, ...payload]);
  envelope.writeUInt32BE(wrapped.length);
  return envelope;
}

/** @type {(message: Buffer, parts: EnvelopeParts, associatedData?: Uint8Array) => Buffer | LockstepError} */
function openEnvelope(message, { payload }, associatedData) {
  const size = message.length - 2;
  if (![16, 32].includes(size) || message[0] !== KEY_FIELD || message[1] !== size) return invalidEnvelope();
  const cipher = builtin.crypto.createDecipheriv(size === 16 ? "aes-128-gcm" : "aes-256-gcm", message.subarray(2),
    payload.subarray(0, NONCE));
  message.fill(0);
  cipher.setAuthTag(payload.subarray(-TAG));

  const plaintext = applyCipher(cipher, payload.subarray(NONCE, -TAG), associatedData);
  try {
    cipher.final();
  } catch {
    return invalidEnvelope();
  }
  return Buffer.concat(plaintext);
}

/**
 * Works in pieces, because update takes less than 2 GiB.
 * @type {(cipher: import("node:crypto").CipherGCM | import("node:crypto").DecipherGCM, data: Buffer,
 *   associatedData?: Uint8Array) => Buffer[]}
 */
function applyCipher(cipher, data, associatedData) {
  cipher.setAAD(buffer(associatedData ?? Buffer.alloc(0)));
  const pieces = [];
  for (let at = 0; at < data.length; at += 2 ** 24) pieces.push(cipher.update(data.subarray(at, at + 2 ** 24)));
  return pieces;
}

/**
 * Sends the data keys of the well-formed envelopes in a batch, and finishes each that succeeds.
 * @type {(all: (EnvelopeParts | LockstepError)[], batch: (items: [Buffer][]) => Promise<any[]>,
 *   finish: (result: any, parts: EnvelopeParts, index: number) => unknown) => Promise<Buffer[]>}
 */
async function eachDataKey(all, batch, finish) {
  /** @type {[Buffer][]} */
  const items = all.flatMap((parts) => parts instanceof LockstepError ? [] : [[parts.wrapped]]);
  const results = await batch(items).catch((error) => {
    if (error instanceof BatchError) return error.results;
    throw error;
  });

  let next = 0;
  return allSucceeded(all.map((parts, index) => {
    if (parts instanceof LockstepError) return parts;
    const result = results[next++];
    return result instanceof LockstepError ? result : finish(result, parts, index);
  }));
}

/** @param {Buffer} wrapped */
function keyIdOf(wrapped) {
  return wrapped.toString("hex", 2, 18);
}

function invalidEnvelope() {
  return new LockstepError("invalid_ciphertext", "The envelope is not valid: it was cut or modified, or encrypted " +
    "with different associated data.");
}

class Request {
  inFlight = false; // The running attempt has sent the request.
  isLastNode = false; // The round has no other node to try.
  inDoubt = false; // An earlier attempt may have applied the write.
  /** @type {number | undefined} */
  firstTurnAt; // The time for retries starts here, because a backlog can take longer than that.

  /**
   * @param {string} method @param {string} path @param {object | undefined} body
   * @param {Record<string, string>} headers @param {number} [timeoutMs] @param {AbortSignal} [signal]
   */
  constructor(method, path, body, headers, timeoutMs, signal) {
    this.method = method;
    this.path = path;
    this.body = body ? JSON.stringify(plain(body)) : "";
    /** @type {Record<string, string>} */
    this.headers = { ...headers, "Content-Length": String(Buffer.byteLength(this.body)) };
    this.signal = signal;
    this.route = `${method} ${path.split("?", 1)[0]}`;

    const { seconds, kind } = ROUTES.find(({ pattern }) => pattern.test(this.route)) ?? WRITE;
    this.once = kind === "once";
    this.writes = kind !== "read" && method !== "GET";
    this.slow = seconds > 3;
    this.timeoutMs = timeoutMs || seconds * 1000;
    this.connectTimeoutMs = timeoutMs || 1000;
    this.limitIncludesLookup = Boolean(timeoutMs);
  }
}

/** One address with its connections. */
class Node {
  failedAt = -Infinity;
  silent = ""; // If it last failed without a response, this says how.
  quick = new Queue();
  slow = new Queue(); // Writes that wait for a leader must not hold up decryption.
  struggles = false; // An attempt to connect has failed, and no handshake has been quick since.
  /** @type {Promise<void> | undefined} */
  connecting; // the one attempt to connect while the node struggles
  /** @type {Function[]} */
  awaitingLookup = [];
  resolvesSlowly = false; // The latest lookup was slow, but succeeded.

  /** @param {string} addr @param {number} index @param {TLS} tls */
  constructor(addr, index, tls) {
    const url = URL.canParse(addr) && new URL(addr);
    if (!url || !["http:", "https:"].includes(url.protocol)) { // The address is omitted: it may contain a password.
      throw new TypeError("set LOCKSTEP_ADDR to the nodes' URLs, separated by commas, such as " +
        "https://kms1.example.com:8200");
    }
    if (url.protocol === "http:" && !/^(localhost|host\.docker\.internal|127(\.\d+){3}|\[::1\])$/.test(url.hostname)) {
      throw new TypeError(`http://${url.host} would send credentials over the network in clear text: use https://`);
    }

    this.index = index;
    this.host = url.hostname.replace(/^\[|\]$/g, "");
    this.port = url.port;
    this.prefix = url.pathname.replace(/\/+$/, "");
    this.url = url.origin + this.prefix;
    this.transport = url.protocol === "https:" ? builtin.https : builtin.http;
    this.tls = tls;
    this.secureContext = tls.context;
    this.agent = this.newAgent();
  }

  newAgent() {
    /** @type {import("node:net").LookupFunction} */
    const lookup = (host, options, callback) => { // Connections share a lookup, because only two run at a time.
      if (this.awaitingLookup.push(callback) > 1) return;
      const began = clock();
      builtin.dns.lookup(host, options, (error, ...answer) => {
        this.resolvesSlowly = !error && clock() - began > 250;
        for (const each of this.awaitingLookup.splice(0)) each(error, ...answer);
      });
    };

    // Idle connections end after a minute, because firewalls drop old ones silently.
    const { secureContext } = this;
    const options = { keepAlive: true, timeout: 60_000, secureContext, rejectUnauthorized: true, lookup };
    return new this.transport.Agent(options);
  }

  /** Nodes that have failed come last, the latest last. Silence counts for more, because it costs a timeout. */
  rank() {
    if (this.failedAt === -Infinity || clock() - this.failedAt >= AVOID_FOR) return 0;
    return this.failedAt + (this.silent ? AVOID_FOR : 0);
  }

  idle() {
    return Object.values(this.agent.freeSockets).flat().filter((socket) => !socket?.destroyed);
  }

  close() {
    for (const socket of this.idle()) socket?.destroy();
  }

  /** @type {(request: Request) => Promise<any>} */
  async attempt(request) {
    const queue = request.slow ? this.slow : this.quick;
    const { failedAt } = this;
    const turn = queue.enter();
    try {
      if (turn) await turn;
      request.firstTurnAt ??= clock();
      if (clock() >= this.tls.checkAt) await this.tls.check();
      if (this.secureContext !== this.tls.context) { // Nodes check the certificate for each request.
        this.close();
        this.secureContext = this.tls.context;
        this.agent = this.newAgent();
      }

      const hasFailed = () => this.silent && this.failedAt > failedAt;
      while (this.connecting && !hasFailed() && !this.idle().length) await this.connecting;
      request.signal?.throwIfAborted();
      // If the node has failed during the wait, the whole queue moves on, and so costs one timeout.
      if (hasFailed()) throw new LockstepError("unavailable", this.silent);
      return this.interpret(request, ...await this.exchange(request));
    } finally {
      queue.leave();
    }
  }

  /** @type {(request: Request) => Promise<[import("node:http").IncomingMessage, Buffer]>} */
  exchange(request) {
    const { host, port, agent, transport, secureContext } = this;
    const { method, headers, signal } = request;
    const { clearTimeout, setTimeout } = builtin.timers;
    return new Promise((resolve, reject) => {
      const options = { host, port, agent, secureContext, method, path: this.prefix + request.path, headers };
      const outgoing = transport.request(options);
      /** @type {NodeJS.Timeout | undefined} */
      let timer;
      let ended = false;
      let isMock = false;
      const connected = outgoing.reusedSocket ? () => {} : this.beginConnecting(outgoing, request.connectTimeoutMs);
      const fail = (/** @type {NodeJS.ErrnoException} */ cause) => {
        if (ended) return;
        ended = true;
        connected(false);
        if (isMock && NOT_CONNECTED.test(cause.code ?? "")) request.inFlight = false;
        clearTimeout(timer);
        reject(signal?.aborted && !request.inFlight ? signal.reason : this.lost(cause, request, outgoing.socket));
        outgoing.destroy();
      };
      // The second timer lets a response be read that arrived while the event loop was blocked.
      const expire = () => timer = setTimeout(fail, 50, new Error("timed out")).unref();
      const limitTo = (/** @type {number} */ ms) => {
        clearTimeout(timer);
        timer = setTimeout(expire, Math.min(ms, 2 ** 31 - 1)).unref();
      };
      const send = () => { // Until this has returned, the socket holds the request back.
        connected(true);
        if (signal?.aborted) return outgoing.socket?.destroy();
        request.inFlight = true;
        limitTo(request.timeoutMs);
      };

      outgoing.on("error", fail).on("socket", (socket) => {
        socket.unref();
        isMock = ![builtin.net.Socket, builtin.tls.TLSSocket].some((real) => socket.constructor === real);
        if (outgoing.reusedSocket || isMock) return send(); // A mock may consume the request before it connects.

        // A name that never resolves must not delay the next node.
        const awaitsLookup = !builtin.net.isIP(host) && (request.isLastNode || this.resolvesSlowly);
        limitTo(awaitsLookup && !request.limitIncludesLookup ? LONGEST_LOOKUP : request.connectTimeoutMs);
        socket.once("lookup", () => ended || request.limitIncludesLookup || limitTo(request.connectTimeoutMs));
        socket.prependOnceListener(transport === builtin.https ? "secureConnect" : "connect", send);
      }).on("response", (incoming) => {
        /** @type {Buffer[]} */
        const chunks = [];
        let size = 0;
        incoming.on("error", fail).on("data", (chunk) => {
          chunks.push(chunk);
          size += chunk.length;
          if (NOT_JSON.includes(request.route)) limitTo(request.timeoutMs);
          else if (size > MAX_RESPONSE) fail(new Error("the response is too large"));
        }).on("end", () => {
          ended = true;
          clearTimeout(timer);
          resolve([incoming, Buffer.concat(chunks)]);
        });
      });
      outgoing.end(request.body); // The sockets of HTTP mocks connect only once they have the request.
    });
  }

  /**
   * While the node struggles, other attempts wait for this one. More handshakes would keep it overloaded.
   * @type {(outgoing: import("node:http").ClientRequest, limitMs: number) => (succeeded: boolean) => void}
   */
  beginConnecting(outgoing, limitMs) {
    let began = Infinity; // of the TLS handshake
    outgoing.once("socket", (socket) => socket.prependOnceListener("connect", () => began = clock()));
    let release = () => {};
    const own = this.struggles && (this.connecting = new Promise((resolve) => release = resolve));
    let ended = false;
    return (succeeded) => {
      if (ended) return;
      ended = true;
      this.struggles = !succeeded || (this.struggles && clock() - began > limitMs / 2);
      if (own) this.connecting = undefined;
      release();
    };
  }

  /** @type {(request: Request, incoming: import("node:http").IncomingMessage, body: Buffer) => any} */
  interpret(request, { statusCode: status = 0, headers }, body) {
    if (status === 200 && NOT_JSON.includes(request.route)) return body;
    const response = parse(body);
    if (response && status >= 200 && status < 300) return response;
    if (request.route === "GET /v1/sys/health" && response?.sealed !== undefined) return response;

    // Behind a load balancer, other connections may lead to the same node.
    if (status === 503 && headers.connection === "close") this.close();

    let detail = response?.error;
    if (typeof detail?.code !== "string") { // such as a proxy's error page
      const hint = status === 400 && this.transport === builtin.http ? " It may require https://." : "";
      detail = { code: "unavailable", reason: "response_lost" };
      if (status >= 300 && status < 500) detail = { code: status === 429 ? "throttled" : "invalid_request" };
      detail.message = `The response is not from Lockstep.${hint}`;
    }

    const error = new LockstepError(detail.code, `${this.url}: ${detail.message}`, status, detail.request_id);
    error.reason = detail.reason;
    error.retryAfterMs = Number(headers["retry-after"]) * 1000 || 0;
    if (isRetryable(error)) Object.assign(this, { failedAt: clock(), silent: "" });
    throw error;
  }

  /** @type {(cause: NodeJS.ErrnoException, request: Request, socket: any) => LockstepError} */
  lost(cause, request, socket) {
    this.failedAt = clock();
    this.silent = `${this.url}: ${cause.message || cause.code}`;
    if (request.inFlight) this.close();

    if (socket?.authorizationError) {
      const detail = `${this.url}: certificate rejected: ${cause.message}; check LOCKSTEP_CACERT and the address`;
      return Object.assign(new LockstepError("unavailable", detail), { retryAfterMs: Infinity });
    }
    const error = new LockstepError("unavailable", this.silent);
    return Object.assign(error, { reason: request.inFlight ? "response_lost" : undefined });
  }
}

/** Runs 32 attempts at a time. Without a limit, a large Promise.all would time out on its own TLS handshakes. */
class Queue {
  #free = 32;
  /** @type {{start?: (value?: unknown) => void, next?: any}} */
  #head = {}; // a linked list, because Array.shift is slow when many wait
  #tail = this.#head;

  enter() {
    return this.#free-- > 0 ? undefined : new Promise((start) => this.#tail = this.#tail.next = { start });
  }

  leave() {
    if (this.#free++ >= 0) return;
    this.#head = this.#head.next;
    this.#head.start?.();
  }
}

/** @param {LockstepError} error */
function isRetryable({ code, status = 0 }) {
  return code === "unavailable" || code === "throttled" || MAY_LAST.includes(code) || status >= 500;
}

/**
 * Waits for a call's work until its signal aborts. Only this wait keeps the process alive. A running attempt goes on
 * after an abort, so that the client learns of a frozen node even if every caller gives up early.
 * @type {(work: Promise<any>, signal?: AbortSignal) => Promise<any>}
 */
function waitFor(work, signal) {
  if (signal) builtin.events.setMaxListeners(0, signal); // Many calls may share it.
  const hold = builtin.timers.setInterval(() => {}, 1 << 30);
  let abort = () => {};
  return new Promise((resolve, reject) => {
    abort = () => reject(signal?.reason);
    signal?.addEventListener("abort", abort);
    work.then(resolve, reject);
  }).finally(() => {
    builtin.timers.clearInterval(hold);
    signal?.removeEventListener("abort", abort);
  });
}

/**
 * A 429 decides the code, so that callers back off. Otherwise a node's response does.
 * @param {LockstepError[]} all
 */
function combine(all) {
  const main = all.find((e) => e.status === 429) ?? all.find((e) => e.requestId) ?? all.find((e) => e.status) ?? all[0];
  const detail = ["No node could serve the request.", ...all.map((error) => error.detail)].join("\n");
  const error = new LockstepError(main.code, detail, main.status, main.requestId);
  return Object.assign(error, { reason: main.reason, retryAfterMs: main.status ? main.retryAfterMs : 0 });
}

/** @type {(request: Request, cause: any) => LockstepError} */
function unknown(request, cause) {
  const detail = `The write may have been applied. ${cause?.detail ?? "The call was aborted."}`;
  const error = new LockstepError("outcome_unknown", detail, cause?.status, cause?.requestId);
  return Object.assign(error, { cause, idempotencyKey: request.once ? undefined : request.headers["Idempotency-Key"] });
}

/** @type {(nodes: Node[], setting: string) => Node[]} */
function spread(nodes, setting) {
  if (!/^(all|\d+)$/.test(setting)) {
    throw new TypeError("set LOCKSTEP_SPREAD to all, or to the number of addresses to spread calls over");
  }

  const order = [...nodes];
  for (let left = nodes.slice(0, setting === "all" ? undefined : Number(setting)).length; left > 1; left--) {
    order.splice(left - 1, 0, ...order.splice(builtin.crypto.randomInt(left), 1));
  }
  return order;
}

/** @param {import("node:fs").PathLike} path A file or a pipe, which need not end. */
function readPEM(path) {
  const file = builtin.fs.openSync(path, "r");
  try {
    const buffer = Buffer.allocUnsafe(MAX_PEM + 1); // Only the part that is filled takes memory.
    for (let size = 0; size <= MAX_PEM;) {
      const read = builtin.fs.readSync(file, buffer, size, buffer.length - size, null);
      if (!read) return Buffer.from(buffer.subarray(0, size));
      size += read;
    }
    throw Object.assign(new RangeError("the file is too large"), { code: "EFBIG" });
  } finally {
    builtin.fs.closeSync(file);
  }
}

/** The TLS context, which is replaced when the client certificate is renewed. */
class TLS {
  checkAt = Infinity;
  /** @type {Promise<unknown> | undefined} */
  #checking;
  #ca;
  /** @type {{path: string, owner: number}[]} */
  #files = []; // the certificate and its key
  /** @type {Buffer | undefined} */
  #cert;

  /** @param {Settings} settings */
  constructor({ cacert, clientCert, clientKey }) {
    let remedy = "set LOCKSTEP_CACERT to the path of a readable PEM file";
    try {
      this.#ca = cacert ? readPEM(cacert) : undefined;
      if (this.#ca) new builtin.crypto.X509Certificate(this.#ca); // createSecureContext accepts any text.

      remedy = "set LOCKSTEP_CLIENT_CERT and LOCKSTEP_CLIENT_KEY to the PEM files of a certificate and its key, " +
        "without a passphrase";
      const paths = clientCert || clientKey ? [clientCert ?? "", clientKey ?? ""] : [];
      this.context = this.#newContext(paths.map(readPEM));
      const { statSync } = builtin.fs;
      if (paths.length && paths.every((path) => typeof path === "string" && statSync(path).isFile())) {
        this.#files = paths.map((path) => ({ path: builtin.path.resolve(path), owner: statSync(path).uid }));
        this.checkAt = clock() + 1000;
      }
    } catch (error) { // Its message is omitted, because the path may be a key that was set by mistake.
      throw new TypeError(`${remedy}: ${/** @type {NodeJS.ErrnoException} */ (error).code}`);
    }
  }

  /** @param {Buffer[]} pair */
  #newContext([cert, key]) {
    // An intermediate CA can be the anchor. Without a CA, that option would drop NODE_EXTRA_CA_CERTS.
    const options = { ca: this.#ca, cert, key, allowPartialTrustChain: Boolean(this.#ca) };
    const context = builtin.tls.createSecureContext(options);
    this.#cert = cert;
    return context;
  }

  /** Waits only briefly, because a file system can hang. */
  check() {
    return this.#checking ??= Promise.race([sleep(200), this.#renew()]);
  }

  async #renew() {
    try {
      const pair = await Promise.all(this.#files.map(async ({ path, owner }) => {
        const info = await builtin.fs.promises.stat(path);
        const isUsable = info.isFile() && info.uid === owner && info.size <= MAX_PEM;
        return isUsable ? builtin.fs.promises.readFile(path) : Buffer.alloc(0);
      }));
      const { createPrivateKey, X509Certificate } = builtin.crypto;
      const leaf = new X509Certificate(pair[0]);
      const isValid = Date.parse(leaf.validFrom) <= Date.now() && Date.now() <= Date.parse(leaf.validTo);
      // createSecureContext would accept a key of another type.
      if (isValid && !this.#cert?.equals(pair[0]) && leaf.checkPrivateKey(createPrivateKey(pair[1]))) {
        this.context = this.#newContext(pair);
      }
    } catch {
      // The pair may be half written.
    }
    this.checkAt = clock() + 1000;
    this.#checking = undefined;
  }
}

/** @param {any[]} results */
function allSucceeded(results) {
  if (results.some((result) => result instanceof LockstepError)) throw new BatchError(results);
  return results;
}

/** @param {object[]} items */
function* split(items) {
  let part = [];
  let size = 0;
  for (const item of items) {
    const length = Buffer.byteLength(JSON.stringify(item)) + 1;
    if (part.length === 500 || (part.length && size + length > MAX_BATCH_BYTES)) {
      yield part;
      part = [];
      size = 0;
    }
    part.push(item);
    size += length;
  }
  if (part.length) yield part;
}

/** @param {Buffer} body */
function parse(body) {
  try {
    const parsed = JSON.parse(body.toString());
    return parsed && typeof parsed === "object" && !Array.isArray(parsed) ? parsed : undefined;
  } catch {
    return undefined;
  }
}

/**
 * Refuses a Map or a number, which would lose its content silently.
 * @type {<T>(value: T) => T}
 */
function plain(value) {
  if (value !== undefined && Object.prototype.toString.call(value) !== "[object Object]") {
    throw new TypeError("a context, the fields of a secret, a body and options must be plain objects");
  }
  return value;
}

/** @param {object} [context] */
function pairs(context) {
  if (Object.values(plain(context ?? {})).some((value) => typeof value !== "string")) { // JSON would drop undefined.
    throw new TypeError("the values of an encryption context must be strings");
  }
  return context ?? undefined;
}

/** A decimal that a number may not hold exactly. It computes as the nearest number, and prints as it was written. */
class LongDecimal extends Number {
  /** @param {string} text */
  constructor(text) {
    super(text);
    this.text = text;
  }

  toString() {
    return this.text;
  }
}

/** @type {(text: string) => number | bigint | LongDecimal} */
function exactNumber(text) {
  const number = Number(text);
  if (/^-?\d+$/.test(text)) return Number.isSafeInteger(number) ? number : BigInt(text);
  const digits = (/** @type {string} */ s) => s.replace(/e.*|\D/gi, "").match(/[1-9](\d*[1-9])?/)?.[0];
  return digits(text) === digits(String(number)) && Math.abs(number) < 2 ** 53 ? number : new LongDecimal(text);
}

/**
 * Node.js 20 neither shows a reviver the text of a number nor writes raw text, so numbers pass as marked strings.
 * @type {(json: string) => any}
 */
function parseExactly(json) {
  const mark = builtin.crypto.randomUUID();
  const marked = json.replace(/"[^"\\]*(?:\\.[^"\\]*)*"|(-?\d[\d.eE+-]*)/g, (all, n) => n ? `"${mark}${n}"` : all);
  return JSON.parse(marked, (_, value) =>
    typeof value === "string" && value.startsWith(mark) ? exactNumber(value.slice(mark.length)) : value);
}

/**
 * Refuses a field that JSON would drop, or whose digits may have been lost.
 * @type {(fields: object) => string}
 */
function stringifyExactly(fields) {
  const mark = builtin.crypto.randomUUID();
  return JSON.stringify(fields, (name, value) => {
    if (typeof value === "bigint" || value instanceof LongDecimal) return mark + value.toString();
    const isUnsafe = typeof value === "number" && !(Math.abs(value) < 2 ** 53);
    if (value === undefined || value?.type === "Buffer" || isUnsafe) {
      throw new TypeError(`the field "${name}" has no exact JSON form: pass a large integer as a BigInt, or the ` +
        "secret's JSON text as a Buffer");
    }
    return value;
  }).replace(new RegExp(`"${mark}([^"]*)"`, "g"), "$1");
}

/** @type {<T extends object>(visible: object, result: T) => T} */
function printedAs(visible, result) {
  return Object.defineProperty(result, builtin.util.inspect.custom, { value: () => visible });
}

/** @type {(options: object, names: string[]) => void} */
function refuseUnknown(options, names) {
  const other = Object.keys(plain(options)).find((name) => !names.includes(name));
  if (other) throw new TypeError(`there is no option ${other}`);
}

/** @type {(value: string, name: string) => string} */
function printable(value, name) {
  if (!/^[ -~]*$/.test(value)) throw new TypeError(`${name} must be printable ASCII, without a line break`);
  return value;
}

/** @param {string} name */
function segment(name) {
  if (typeof name !== "string" || ["", ".", ".."].includes(name)) {
    throw new TypeError("the name of the key or secret is missing or malformed");
  }
  return encodeURIComponent(name);
}

/** @param {Uint8Array} data */
function buffer(data) {
  if (!builtin.util.types.isUint8Array(data)) throw new TypeError("data must be a Buffer or Uint8Array");
  return Buffer.from(data.buffer, data.byteOffset, data.length);
}

/** @param {Uint8Array} data */
function base64(data) {
  return buffer(data).toString("base64");
}

/** @param {string} pattern */
function whole(pattern) {
  return new RegExp(`^(${pattern})$`);
}

const clock = () => builtin.perfHooks.performance.now();
/** @type {(ms: number) => Promise<void>} */
const sleep = (ms) => new Promise((wake) => builtin.timers.setTimeout(wake, ms).unref());
/** @type {(key: string, operation: string) => string} */
const keyPath = (key, operation) => `/v1/keys/${segment(key)}/${operation}`;
/** @type {(context: object | undefined, fields: object) => object} */
const item = (context, fields) => ({ ...fields, encryption_context: pairs(context) });
/** @type {(response: any) => Buffer} */
const plaintext = (response) => Buffer.from(response.plaintext, "base64");
/** @type {(response: any) => import("./types.cjs").Encrypted} */
const encrypted = ({ ciphertext, key_id: keyId, key_version: keyVersion }) =>
  ({ ciphertext: Buffer.from(ciphertext, "base64"), keyId, keyVersion });
/** @type {(response: any) => import("./types.cjs").DataKey} */
const dataKey = (response) => {
  const visible = encrypted(response);
  return printedAs(visible, { ...visible, plaintext: plaintext(response) });
};
