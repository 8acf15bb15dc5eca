// Checks that the address of an attached cluster leads to that cluster, with the request that its lease provides.
"use strict";

const { Buffer } = require("node:buffer");
const { URL } = require("node:url");
const { Refusal, connectTo } = require("./control");

const TIMEOUT_MS = 2_000;
const RESPONSE_BYTES_MAX = 1 << 20;

/** @param {import("./variables").Variables} variables */
async function checkAddress({ BOOTSTRAP_SERVERS, PROBE_REQUEST, PROBE_EXPECTED, PROBE_FAILURE }) {
  if (!PROBE_REQUEST) return;
  const [address] = BOOTSTRAP_SERVERS.split(",");
  // Only a response is proof. A test may have stopped the broker, or its clients may run on another host.
  const response = await exchange(address, Buffer.from(PROBE_REQUEST, "hex")).catch(() => undefined);
  if (response && !response.includes(PROBE_EXPECTED)) throw new Refusal(PROBE_FAILURE);
}

/** @type {(address: string, request: Buffer) => Promise<Buffer | undefined>} */
async function exchange(address, request) {
  const broker = connectTo(new URL(`kafka://${address}`));
  broker.setTimeout(TIMEOUT_MS, () => broker.destroy());
  broker.write(request);
  let received = Buffer.alloc(0);
  for await (const chunk of broker) {
    received = Buffer.concat([received, chunk]);
    if (received.length >= 4 && received.length - 4 >= received.readUInt32BE()) return received;
    if (received.length > RESPONSE_BYTES_MAX) break;
  }
  return undefined;
}

module.exports = { checkAddress };
