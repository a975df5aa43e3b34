// Failover: which node gets a request next, and when a call gives up.
"use strict";

const { printable } = require("./arguments.cjs");
const { builtin, clock, sleep } = require("./builtin.cjs");
const { LockstepError, MAY_LAST, isRetryable } = require("./errors.cjs");
const { Node } = require("./node.cjs");
const { Request } = require("./request.cjs");
const { TLS } = require("./tls.cjs");

const MAY_HAVE_APPLIED = ["outcome_unknown", "audit_blocked", "internal"];
// A retry of a write that has been applied never gets these codes.
const NOT_APPLIED = ["invalid_state", "already_exists", "idempotency_mismatch", "validation", "too_large"];
const LONGEST_CALL = 300_000; // The cluster remembers an idempotency key for longer.

/** The nodes, and the settings that all requests share. */
class Cluster {
  #nodes;
  #order; // #nodes in the order of LOCKSTEP_SPREAD
  #timeoutMs;
  #retryForMs;
  /** @type {Record<string, string>} */
  #headers = { "User-Agent": "lockstep-javascript", "Content-Type": "application/json" };

  /** @param {import("./types.cjs").Settings} settings */
  constructor(settings) {
    const { addr = "", account, region } = settings;
    const tls = new TLS(settings);
    const urls = (typeof addr === "string" ? addr.split(",") : addr).map((url) => url.trim()).filter(Boolean);
    this.#nodes = (urls.length ? urls : [""]).map((url, index) => new Node(url, index, tls));
    this.#order = spread(this.#nodes, String(settings.spread || 0));
    this.#timeoutMs = settings.timeoutMs;
    this.#retryForMs = settings.retryForMs ?? 10_000;
    if (account) this.#headers["Lockstep-Account"] = printable(account, "LOCKSTEP_ACCOUNT");
    if (region) this.#headers["Lockstep-Region"] = printable(region, "LOCKSTEP_REGION");
  }

  close() {
    for (const node of this.#nodes) node.close();
  }

  /**
   * @param {string} method @param {string} path @param {object} [body]
   * @param {number} [timeoutMs] @param {AbortSignal} [signal]
   */
  request(method, path, body, timeoutMs = this.#timeoutMs, signal) {
    return new Request(method, path, body, this.#headers, timeoutMs, signal);
  }

  /**
   * Tries each node once, and then goes on in rounds with pauses between them.
   * @type {(request: Request) => Promise<any>}
   */
  async send(request) {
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

module.exports = { Cluster, unknown };
