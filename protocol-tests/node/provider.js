// The OpenID provider of the package oidc-provider, on loopback with TLS: provider.js BOOTSTRAP DIRECTORY SECONDS
// Prints `listening URL`, and `request PATH` for each request. DIRECTORY has the certificate server.pem. The clients
// `alice` and `node` have the secret NAME-secret; the tokens of `node` last SECONDS.
//
// Each line of input is answered with `done`:
//   rotate ALGORITHM   signs with a new key, and still publishes the old ones
//   hold               lets requests wait
//   drop               closes their connections
//   serve              responds to them again
"use strict";

const { generateKeyPairSync, randomUUID } = require("node:crypto");
const { once } = require("node:events");
const { readFileSync } = require("node:fs");
const https = require("node:https");
const { createInterface } = require("node:readline");

const [directory, nodeSeconds] = process.argv.slice(3);
const KEY_TYPES = { RS256: ["rsa", { modulusLength: 2048 }], ES512: ["ec", { namedCurve: "P-521" }] };
const keys = [];

function configurationWithNewKey(alg) {
  const kid = randomUUID();
  keys.unshift({ ...generateKeyPairSync(...KEY_TYPES[alg]).privateKey.export({ format: "jwk" }), kid, alg });
  const kafka = { scope: "kafka", audience: "kafka", accessTokenFormat: "jwt", jwt: { sign: { alg, kid } } };
  return {
    jwks: { keys },
    cookies: { keys: [kid] },
    clients: ["alice", "node"].map((name) => ({
      client_id: name,
      client_secret: `${name}-secret`,
      grant_types: ["client_credentials"],
      redirect_uris: [],
      response_types: [],
    })),
    ttl: { ClientCredentials: (_context, _token, client) => (client.clientId === "node" ? Number(nodeSeconds) : 3600) },
    features: {
      clientCredentials: { enabled: true },
      devInteractions: { enabled: false },
      resourceIndicators: { defaultResource: () => "urn:example:kafka", getResourceServerInfo: () => kafka },
    },
  };
}

async function main() {
  // Only `require` searches NODE_PATH, and only `import` loads this package.
  const { default: Provider } = await import(require.resolve("oidc-provider"));
  const certificate = readFileSync(`${directory}/server.pem`);
  const server = https.createServer({ key: certificate, cert: certificate });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const url = `https://127.0.0.1:${server.address().port}`;
  const rotate = (algorithm) => new Provider(url, configurationWithNewKey(algorithm)).callback();
  const held = [];
  const modes = {
    serve: rotate("RS256"),
    hold: (...exchange) => held.push(exchange),
    drop: (request) => request.socket.destroy(),
  };
  let mode = "serve";
  server.on("request", (request, response) => {
    console.log("request", request.url);
    modes[mode](request, response);
  });
  console.log("listening", url);
  for await (const line of createInterface({ input: process.stdin })) {
    const [command, algorithm] = line.split(" ");
    if (command === "rotate") {
      modes.serve = rotate(algorithm);
    } else {
      mode = command;
      held.splice(0).forEach((exchange) => modes[mode](...exchange));
    }
    console.log("done");
  }
  process.exit();
}

main();
