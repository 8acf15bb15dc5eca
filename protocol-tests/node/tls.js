// The TLS settings of KafkaJS; python/tls.py describes the variables.
"use strict";

const { readFileSync } = require("node:fs");

const directory = process.env.TLS_DIRECTORY;
const read = (name) => readFileSync(`${directory}/${name}.pem`);
const certificate = process.env.TLS_CERTIFICATE ? { cert: read("client"), key: read("client") } : {};

module.exports = directory ? { ssl: { ca: [read("ca")], ...certificate } } : {};
