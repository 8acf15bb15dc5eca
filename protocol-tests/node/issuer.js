// An issuer of OAuth tokens on loopback: issuer.js BOOTSTRAP DIRECTORY
// Prints `listening HTTP_PORT HTTPS_PORT`. DIRECTORY has the certificate server.pem, and gets the files keys.json and
// token, a token of alice. Each line of input replaces the key and both files, and is answered with `rotated`.
//
// GET /keys returns the key set. POST /token has the grant client_credentials for every client NAME with the secret
// NAME-secret. The name is the subject, and some names get tokens with a defect or with a short life.
"use strict";

const { generateKeyPairSync, randomUUID, sign } = require("node:crypto");
const { once } = require("node:events");
const { readFileSync, writeFileSync } = require("node:fs");
const http = require("node:http");
const https = require("node:https");
const { createInterface } = require("node:readline");
const { text } = require("node:stream/consumers");

const directory = process.argv[3];
// librdkafka renews a token after 80% of its life, but looks only once a second: too late for a shorter life.
const briefSeconds = (name) => (name === "brief-Librdkafka" ? 9 : 4);
let key;

function rotate() {
  const { publicKey, privateKey } = generateKeyPairSync("rsa", { modulusLength: 2048 });
  const id = randomUUID();
  const keys = [{ ...publicKey.export({ format: "jwk" }), kid: id, use: "sig", alg: "RS256" }];
  key = { id, privateKey, set: JSON.stringify({ keys }) };
  writeFileSync(`${directory}/keys.json`, key.set);
  writeFileSync(`${directory}/token`, issue("alice").access_token);
}

function issue(name) {
  const now = Math.ceil(Date.now() / 1000);
  const seconds = name.startsWith("brief-") ? briefSeconds(name) : 3600;
  const claims = { iss: "issuer", aud: "kafka", sub: name, scope: "kafka", iat: now - 1, exp: now + seconds };
  const defects = {
    expired: { iat: now - 7200, exp: now - 3600 },
    "other-audience": { aud: "other" },
    "other-issuer": { iss: "other" },
  };
  const encode = (part) => Buffer.from(JSON.stringify(part)).toString("base64url");
  const content = (changes) => `${encode({ alg: "RS256", kid: key.id })}.${encode({ ...claims, ...changes })}`;
  const signature = sign("sha256", Buffer.from(content(defects[name])), key.privateKey).toString("base64url");
  const sent = content(name === "forged" ? { sub: "alice" } : defects[name]);
  return { access_token: `${sent}.${signature}`, token_type: "Bearer", expires_in: seconds };
}

async function serve(request, response) {
  const respond = (status, body) => response.writeHead(status, { "Content-Type": "application/json" }).end(body);
  if (request.url === "/keys") {
    return respond(200, key.set);
  }
  const form = new URLSearchParams(await text(request));
  if (request.url !== "/token" || request.method !== "POST" || form.get("grant_type") !== "client_credentials") {
    return respond(400, '{"error":"invalid_request"}');
  }
  const basic = request.headers.authorization?.replace(/^Basic /, "") ?? "";
  const [name, secret] = Buffer.from(basic, "base64").toString().split(":");
  if (secret !== `${name}-secret`) {
    return respond(401, '{"error":"invalid_client"}');
  }
  return respond(200, JSON.stringify(issue(name)));
}

async function main() {
  rotate();
  const certificate = readFileSync(`${directory}/server.pem`);
  const servers = [http.createServer(serve), https.createServer({ key: certificate, cert: certificate }, serve)];
  await Promise.all(servers.map((server) => once(server.listen(0, "127.0.0.1"), "listening")));
  console.log("listening", ...servers.map((server) => String(server.address().port)));
  const input = createInterface({ input: process.stdin });
  input.on("line", () => {
    rotate();
    console.log("rotated");
  });
  input.on("close", () => process.exit());
}

main();
