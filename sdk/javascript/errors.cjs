// The errors of calls and batches.
"use strict";

const MAY_LAST = ["conflict", "custom_key_store_failed", "issuer_unreachable"]; // These get three attempts.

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

/** @param {LockstepError} error */
function isRetryable({ code, status = 0 }) {
  return code === "unavailable" || code === "throttled" || MAY_LAST.includes(code) || status >= 500;
}

/** @param {any[]} results */
function allSucceeded(results) {
  if (results.some((result) => result instanceof LockstepError)) throw new BatchError(results);
  return results;
}

module.exports = { BatchError, LockstepError, MAY_LAST, allSucceeded, isRetryable };
