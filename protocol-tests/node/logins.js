// Logins with KafkaJS: logins.js BOOTSTRAP TOKEN_URL AUTHORITY
// python/logins.py describes the input and the output.
"use strict";

const { readFileSync } = require("node:fs");
const { createInterface } = require("node:readline");
const { Kafka, logLevel } = require("kafkajs");

const [tokenUrl, authority] = process.argv.slice(3);

async function requestToken(user, password) {
  const response = await fetch(tokenUrl, {
    method: "POST",
    headers: { Authorization: `Basic ${Buffer.from(`${user}:${password}`).toString("base64")}` },
    body: new URLSearchParams({ grant_type: "client_credentials" }),
  });
  return { value: (await response.json()).access_token };
}

async function run(task, topic, protocol, address, mechanism, username, password) {
  const kafka = new Kafka({
    brokers: [address],
    logLevel: logLevel.NOTHING,
    connectionTimeout: 60000,
    authenticationTimeout: 60000,
    // The default of 10 seconds is longer than the sessions of the tests.
    reauthenticationThreshold: 500,
    ssl: protocol === "SASL_SSL" && { ca: [readFileSync(authority)] },
    sasl: { mechanism, username, password, oauthBearerProvider: () => requestToken(username, password) },
  });
  if (task === "write") {
    const producer = kafka.producer({ retry: { retries: 0 } });
    await producer.connect();
    await producer.send({ topic, messages: [{ value: topic }] });
    await producer.disconnect();
  }
  const consumer = kafka.consumer({ groupId: topic, maxWaitTimeInMs: 200, sessionTimeout: 60000 });
  await consumer.connect();
  await consumer.subscribe({ topics: [topic], fromBeginning: true });
  await consumer.run({ eachMessage: async ({ message }) => console.log(`${topic} read ${message.value}`) });
}

const input = createInterface({ input: process.stdin });
input.on("line", (line) => {
  const words = line.split(" ");
  run(...words).catch((error) => console.log(`${words[1]} failed ${error.name}: ${error.message}`));
});
input.on("close", () => process.exit());
