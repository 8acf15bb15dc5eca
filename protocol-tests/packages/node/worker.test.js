// Two copies of this file run in parallel workers, on the cluster of global-setup.js.
/* global afterEach, beforeAll, beforeEach, test */
"use strict";

const { readdirSync, writeFileSync } = require("node:fs");
const { basename, join } = require("node:path");
const { setTimeout } = require("node:timers/promises");
const { connectBarnabas, useBarnabas } = require("barnabas");
const { writeAlone } = require("./records");

const PATIENCE_MS = 120_000;

const cluster = connectBarnabas(process.env.CONTROL_URL);
useBarnabas(cluster, { beforeEach, afterEach });

// The tests of both workers would overlap without the hooks.
beforeAll(async () => {
  writeFileSync(join(process.env.ARRIVALS, basename(__filename, ".test.js")), "");
  while (readdirSync(process.env.ARRIVALS).length < 2) await setTimeout(20);
}, PATIENCE_MS);

for (const name of ["first", "second"]) test(name, async () => writeAlone(await cluster), PATIENCE_MS);
