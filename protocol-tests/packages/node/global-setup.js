// The global set-up of Jest and of Vitest. Vitest calls the function that it returns, and Jest global-teardown.js.
"use strict";

const { startBarnabas } = require("barnabas");

module.exports = async () => {
  globalThis.cluster = await startBarnabas({ topics: ["t"] });
  process.env.CONTROL_URL = globalThis.cluster.controlUrl;
  return () => globalThis.cluster.close();
};
