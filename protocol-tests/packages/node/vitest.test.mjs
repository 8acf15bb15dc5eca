// suites.js in Vitest, without globals.
import { startBarnabas, useBarnabas, withBarnabas } from "barnabas";
import * as vitest from "vitest";
import defineSuites from "./suites.js";

defineSuites(
  { startBarnabas, useBarnabas, withBarnabas },
  {
    ...vitest,
    concurrent: vitest.test.concurrent,
    hasFixtures: true,
    timers: vitest.vi,
    signalOfConcurrent: ({ signal }) => signal,
  },
);
