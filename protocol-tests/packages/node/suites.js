// Tests that run in each runner. $CASE selects them. Those named "hangs" time out after $TIMEOUT_MS, and all others
// must pass.
"use strict";

const { performance } = require("node:perf_hooks");
const { setTimeout } = require("node:timers/promises");
const { withClient, writeAlone } = require("./records");

const TIMEOUT_MS = Number(process.env.TIMEOUT_MS);
const PATIENCE_MS = 60_000;

module.exports = ({ startBarnabas, useBarnabas, withBarnabas }, runner) => {
  const { afterAll, afterEach, beforeAll, beforeEach, describe, timers } = runner;

  function passes(name, body, test = runner.test) {
    test(name, body, PATIENCE_MS);
  }

  /** `wrap` calls a function with a cluster. That function creates the topic, and never returns. */
  function hangs(topic, wrap, test = runner.test) {
    const body = async (context) => {
      const start = performance.now();
      // The call is not the first step of the test.
      await setTimeout(1);
      await wrap(async (cluster) => {
        await withClient(cluster, "admin", (it) => it.createTopics({ topics: [{ topic }], waitForLeaders: false }));
        if (performance.now() - start < 0.9 * TIMEOUT_MS) console.log(`reached the wait in ${topic}`);
        await new Promise(() => {});
      }, context);
    };
    test(`hangs in ${topic}`, body, TIMEOUT_MS);
  }

  function withSharedCluster(name, define) {
    describe(name, () => {
      let cluster;
      beforeAll(async () => {
        cluster = await startBarnabas({ topics: ["t"] });
      }, PATIENCE_MS);
      afterAll(() => cluster.close(), PATIENCE_MS);
      define(() => cluster);
    });
  }

  const cases = {
    timeouts() {
      withSharedCluster("run", (cluster) => {
        hangs("topic-of-run", (body) => cluster().run(body));
        passes("concurrent calls take turns", () => Promise.all([1, 2].map(() => cluster().run(writeAlone))));
      });
      withSharedCluster("hooks", (cluster) => {
        useBarnabas(cluster, { beforeEach, afterEach });
        hangs("topic-of-hooks", (body) => body(cluster()));
        passes("the next test has its turn", () => writeAlone(cluster()));
        passes("run does not wait for the hooks", () => cluster().run(writeAlone));
      });
      describe("withBarnabas", () => {
        let abandoned;
        hangs("topic-of-own", (body) => withBarnabas((cluster) => body((abandoned = cluster))));
        passes("its cluster ends, unless a fixture may still use it", async () => {
          if (runner.hasFixtures) return abandoned?.run(() => {});
          while (abandoned && (await abandoned.report()).startsWith("Report")) await setTimeout(50);
        });
        passes("an unknown option is a warning", () =>
          withBarnabas(() => {}, { options: { "auto.create.topic.enable": false } }),
        );
        hangs("topic-of-last", (body) => withBarnabas(body));
      });
    },
    only() {
      withSharedCluster("run", (cluster) => hangs("topic-of-only", (body) => cluster().run(body)));
    },
    warning() {
      passes("passes", () => withBarnabas(() => {}, { options: { "auto.create.topic.enable": false } }));
    },
    concurrent() {
      withSharedCluster("run", (cluster) => {
        // KafkaJS loads modules as it needs them, which Jest refuses once a concurrent test has ended.
        beforeAll(() => cluster().run(writeAlone), PATIENCE_MS);
        const run = (body, context) => cluster().run(body, { signal: runner.signalOfConcurrent?.(context) });
        hangs("topic-of-concurrent", run, runner.concurrent);
        for (const name of ["a", "b", "c"]) {
          const body = async () => {
            await setTimeout(TIMEOUT_MS / 2);
            await cluster().run(writeAlone);
          };
          passes(`${name} takes its turn`, body, runner.concurrent);
        }
      });
    },
    fakeTimers() {
      withSharedCluster("run", (cluster) => {
        afterAll(() => timers.useRealTimers());
        hangs("topic-of-fake", (body) =>
          cluster().run(() => {
            setTimeout(0.9 * TIMEOUT_MS).then(() => timers.useFakeTimers());
            return body(cluster());
          }),
        );
        passes("a shared cluster works", () => cluster().run(() => {}));
        passes("an own cluster works", () => withBarnabas((own) => own.resetRecords()));
      });
    },
  };
  cases[process.env.CASE]();
};
