// The entry for import. See core.cjs.
import crypto from "node:crypto";
import dns from "node:dns";
import events from "node:events";
import fs from "node:fs";
import http from "node:http";
import https from "node:https";
import net from "node:net";
import os from "node:os";
import path from "node:path";
import perfHooks from "node:perf_hooks";
import consumers from "node:stream/consumers";
import * as timers from "node:timers";
import tls from "node:tls";
import util from "node:util";

import core from "./core.cjs";

export const { BatchError, Client, Envelope, LockstepError } =
  core({ crypto, dns, events, fs, http, https, net, os, path, perfHooks, consumers, timers, tls, util });
