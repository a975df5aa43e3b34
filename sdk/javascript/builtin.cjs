// Node's modules, and the clock.
"use strict";

/**
 * @typedef {{
 *   crypto: typeof import("node:crypto"), dns: typeof import("node:dns"), events: typeof import("node:events"),
 *   fs: typeof import("node:fs"), http: typeof import("node:http"), https: typeof import("node:https"),
 *   net: typeof import("node:net"), os: typeof import("node:os"), path: typeof import("node:path"),
 *   perfHooks: typeof import("node:perf_hooks"), consumers: typeof import("node:stream/consumers"),
 *   timers: typeof import("node:timers"), tls: typeof import("node:tls"), util: typeof import("node:util"),
 * }} Builtins
 */

const builtin = /** @type {Builtins} */ ({}); // core.cjs fills it after all files have loaded.

const clock = () => builtin.perfHooks.performance.now();
/** @type {(ms: number) => Promise<void>} */
const sleep = (ms) => new Promise((wake) => builtin.timers.setTimeout(wake, ms).unref());

module.exports = { builtin, clock, sleep };
