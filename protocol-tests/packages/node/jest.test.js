// suites.js in Jest.
"use strict";

const barnabas = require("barnabas");
const globals = require("@jest/globals");

// Jest would pass a callback to a function with a parameter.
const adapt = (test) => (name, body, timeout) => test(name, () => body(), timeout);

require("./suites")(barnabas, {
  ...globals,
  test: adapt(globals.test),
  concurrent: adapt(globals.test.concurrent),
  timers: globals.jest,
});
