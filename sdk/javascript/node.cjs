// One attempt at one node.
"use strict";

const { builtin, clock } = require("./builtin.cjs");
const { LockstepError, isRetryable } = require("./errors.cjs");
const { NOT_JSON } = require("./request.cjs");

/**
 * @typedef {import("./request.cjs").Request} Request
 * @typedef {import("./tls.cjs").TLS} TLS
 */

const NOT_CONNECTED = /^(ECONNREFUSED|ENOTFOUND|EAI_AGAIN|ENETUNREACH|EHOSTUNREACH)$|CERT|^UNABLE_TO_/;
const AVOID_FOR = 300_000; // After this time, a node that failed regains its place in the list.
const LONGEST_LOOKUP = 12_000; // enough if two of three name servers are down
const MAX_RESPONSE = 16 << 20;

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

/** @param {Buffer} body */
function parse(body) {
  try {
    const parsed = JSON.parse(body.toString());
    return parsed && typeof parsed === "object" && !Array.isArray(parsed) ? parsed : undefined;
  } catch {
    return undefined;
  }
}

module.exports = { Node };
