// A client of Lockstep's REST API that fails over between nodes. types.d.cts describes its methods, and
// docs/integrations/rest.md has the settings and the retry rules.
//
// This is CommonJS, so that import and require get the same classes. It loads only its own files, because a bundle in
// ESM format has no require for others. Instead, client.js and client.cjs pass it Node's modules.
"use strict";

const { builtin } = require("./builtin.cjs");
const { Envelope } = require("./envelope.cjs");
const { BatchError, LockstepError } = require("./errors.cjs");
const { Client } = require("./operations.cjs");

/** @param {typeof builtin} modules */
module.exports = (modules) => {
  // The timers are copied, because an application's tests may later fake them.
  if (!builtin.timers) Object.assign(builtin, modules, { timers: { ...modules.timers } });
  return { BatchError, Client, Envelope, LockstepError };
};
