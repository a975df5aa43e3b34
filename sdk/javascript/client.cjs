// The entry for require. See core.cjs.
"use strict";

const { BatchError, Client, Envelope, LockstepError } = require("./core.cjs")({
  crypto: require("node:crypto"),
  dns: require("node:dns"),
  events: require("node:events"),
  fs: require("node:fs"),
  http: require("node:http"),
  https: require("node:https"),
  net: require("node:net"),
  os: require("node:os"),
  path: require("node:path"),
  perfHooks: require("node:perf_hooks"),
  consumers: require("node:stream/consumers"),
  timers: require("node:timers"),
  tls: require("node:tls"),
  util: require("node:util"),
});

module.exports = { BatchError, Client, Envelope, LockstepError };
