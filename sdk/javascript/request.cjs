// A request, and what its route says about timeouts and retries.
"use strict";

const { plain } = require("./arguments.cjs");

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

/** @param {string} pattern */
function whole(pattern) {
  return new RegExp(`^(${pattern})$`);
}

module.exports = { NOT_JSON, OPEN, Request };
