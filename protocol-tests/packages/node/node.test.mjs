// suites.js in node:test.
import { after, afterEach, before, beforeEach, describe, it } from "node:test";
import { startBarnabas, useBarnabas, withBarnabas } from "barnabas";
import defineSuites from "./suites.js";

const test = (name, body, timeout) => it(name, { timeout }, () => body());

defineSuites(
  { startBarnabas, useBarnabas, withBarnabas },
  {
    describe: (name, body) => describe(name, { concurrency: process.env.CASE === "concurrent" ? 4 : 1 }, body),
    test,
    concurrent: test,
    beforeAll: before,
    afterAll: after,
    beforeEach,
    afterEach,
  },
);
