// The tasks of an operator on the shop, behind nginx. The arguments are the administrator's USER:PASSWORD and the ports
// of the proxy, in the order of its configurations.
"use strict";

const assert = require("node:assert/strict");
const { eventually, pollQuickly, runSteps, withTab } = require("./console-browser.js");

const [, login, ports] = process.argv.slice(2);
const url = (at, path, host = "tools.example.test") => `http://${host}:${ports.split(",")[at]}${path}`;
const payment = (...further) => JSON.stringify({ type: "record", name: "Payment", fields: [
  { name: "cents", type: "long" }, { name: "status", type: { type: "enum", name: "Status", symbols: ["OPEN", "FAILED"] } }, ...further,
] });

async function logIn(tab, user, password) {
  await tab.fill({ User: user, Password: password });
  await tab.press("Log in");
  await tab.page.getByRole("button", { name: "Log out" }).waitFor();
}

async function createsTopicsAndAddsPartitions(tab) {
  for (const Name of ["retries", "payments"]) {
    await tab.open("Topics");
    await tab.press("Create topic");
    await tab.fill({ Name, Partitions: "1" }, tab.dialog);
    await tab.confirm("Create");
  }
  await tab.press("Add partitions");
  await tab.fill({ "Partitions afterwards": "3" });
  await tab.audit();
  await tab.confirm("Add the partitions");
  await eventually(async () => assert.equal(await tab.figure("Partitions"), "3"));
}

async function registersSchemas(tab) {
  await tab.open("Schemas");
  await tab.press("Register a schema");
  await tab.fill({ Subject: "payments-value", Schema: payment() }, tab.dialog);
  await tab.audit();
  await tab.press("Check");
  await tab.confirm("Register");
  await tab.press("New version");
  await tab.fill({ Schema: payment({ name: "note", type: "string" }) }, tab.dialog);
  await tab.press("Check");
  await tab.sees("It is not compatible");
  await tab.sees('"name": "note"', tab.dialog.locator("ins"));
  assert(await tab.dialog.getByRole("button", { name: "Register" }).isDisabled());
  await tab.audit();
  await tab.press("Edit");
  await tab.fill({ Schema: payment({ name: "note", type: "string", default: "" }) }, tab.dialog);
  await tab.press("Check");
  await tab.confirm("Register");
  await tab.sees("Registered version 2 of payments-value");
  await tab.audit();
}

async function producesWithTheSchemaAndSendsElsewhere(tab) {
  await tab.open("Topics", "payments");
  await tab.press("Produce");
  await tab.sees("The value is a sample.");
  await tab.fill({ "Key": "42", "Key as": "Long, 8 bytes", "Value": '{"cents": 590, "status": "LOST"}' }, tab.dialog);
  await tab.press("Produce", tab.dialog);
  await tab.sees("the field status must be one of OPEN, FAILED");
  await tab.audit();
  await tab.fill({ Value: '{"cents": 590, "status": "FAILED"}' }, tab.dialog);
  await tab.confirm("Produce");
  await tab.fill({ "Keys": "Long, 8 bytes", "Text anywhere": "FAILED", "Exact key": "42" });
  await tab.press("Search");
  await tab.sees("found 1 record");
  await tab.seesRows("Records", ["Key", "Value", "Encoding"], [["42", '{"cents":590,"status":"FAILED","note":""}', "Avro"]]);
  await tab.audit();
  await tab.press("Send again");
  await tab.fill({ Topic: "retries", Value: '{"cents": 590, "status": "OPEN"}' }, tab.dialog);
  await tab.audit();
  await tab.confirm("Produce");
  await tab.open("Topics", "retries");
  await tab.seesRow("Records", { Value: /"OPEN"/, Encoding: "Avro" });
}

async function addsAUserWithAcls(tab) {
  await tab.open("Access");
  await tab.press("Add a user");
  await tab.fill({ "Name": "clerk", "Password": "of-clerk", "Password again": "of-clerk" }, tab.dialog);
  await tab.confirm("Save");
  await tab.audit();
  await tab.fill({ "User or principal": "clerk" });
  await tab.press("What may this user do?");
  await tab.sees("What this user may do");
  await tab.press("Add ACLs");
  await tab.fill({ Match: "Prefix", Name: "ord" }, tab.dialog);
  for (const operation of ["Read", "Delete"]) await tab.dialog.getByLabel(operation, { exact: true }).check();
  await tab.audit();
  await tab.confirm("Add");
  await tab.press("Remove", tab.page.getByRole("row", { name: "Allow Delete" }));
  await tab.confirm("Remove the ACL");
  await tab.seesRow("Rights", { Resource: "topics that begin with ord", Allowed: "Read, Describe" });
  await tab.audit();
}

async function showsTheQuorumAndChangesABroker(tab) {
  await tab.open("Cluster");
  await eventually(async () => assert.deepEqual((await tab.rows("Controller quorum", "State")).flat().sort(), ["follower", "follower", "leader"]));
  await tab.audit();
  await tab.follow("Options of broker 3");
  await tab.fill({ "Filter options": "log.cleaner" });
  await tab.press("Change log.cleaner.backoff.ms");
  await tab.fill({ "New value": "1500" });
  await tab.dialog.getByLabel("For all brokers").uncheck();
  await tab.confirm("Change");
  await tab.seesRow("Options", { Option: "log.cleaner.backoff.ms", Source: "this broker" });
  await tab.audit();
}

async function aLogoutHoldsOnBothNodes(tab) {
  const session = await tab.page.evaluate("localStorage.getItem('barnabas/kafka.session')");
  const user = () => tab.page.evaluate(async (session) => {
    const headers = { "Content-Type": "application/json", "Barnabas-Session": session };
    return (await (await fetch("/kafka/api/session", { method: "POST", headers })).json()).user;
  }, session);
  assert.deepEqual([await user(), await user()], ["User:admin", "User:admin"]);
  await Promise.all([tab.page.waitForEvent("load"), tab.press("Log out")]);
  assert.deepEqual([await user(), await user()], [null, null]);
}

/**
 * The shop adds a tiny remote segment every second, and a search needs a fetch for each. On a busy machine it has both
 * more segments and slower fetches, so only each step has a time limit.
 */
async function waitWhileTheSearchAdvances(tab) {
  for (let last = ""; !last.startsWith("Finished"); console.log(last)) {
    last = await eventually(async () => {
      const [progress] = (await tab.page.getByText(/at \d+%: found/).innerText()).split(":");
      assert.notEqual(progress, last);
      return progress;
    });
  }
}

async function aRestrictedUserSearchesAndCanChangeNothing(tab) {
  const areDisabled = (...names) => Promise.all(names.map((name) =>
    tab.page.getByRole("button", { name, exact: true, disabled: true }).first().waitFor()));
  await logIn(tab, "clerk", "of-clerk");
  await tab.sees("You lack DescribeConfigs on the cluster.");
  await tab.open("Topics");
  await areDisabled("Create topic");
  await tab.follow("orders");
  // This order is only in the remote store.
  await tab.fill({ "Field": "number", "Value of field": "3" });
  await tab.press("Search");
  await waitWhileTheSearchAdvances(tab);
  await tab.sees("Finished at 100%: found 1 record");
  await tab.seesRow("Records", { Value: /"article 3"/ });
  await areDisabled("Produce", "Add partitions", "Empty", "Delete", "Send again");
  await tab.sees("You lack Write, Alter and Delete on the topic.");
  assert.equal(await tab.page.locator(".message").count(), 0);
  await tab.audit();
  await tab.open("Schemas", "orders-value");
  await areDisabled("New version");
  await tab.open("Access");
  await tab.sees("You lack Describe on the cluster.");
}

async function theOtherConfigurationsWork(tab) {
  for (const address of [url(1, "/"), url(1, "/", "127.0.0.1"), url(2, "/"), url(3, "/kafka")]) {
    await tab.page.goto(address);
    await logIn(tab, ...login.split(":"));
    await tab.seesRow("Topics", { Name: /^orders/ });
  }
  await tab.open("Access", "User:clerk");
  await tab.press("Delete");
  await tab.confirm("Delete the user");
  await tab.open("Access");
  await tab.seesRow("Users", { Principal: "User:clerk", Passwords: "–" });
}

async function aRefusalIsNoBlankPage(tab) {
  // The browser logs these as errors, so they get a tab of their own.
  const page = await tab.page.context().newPage();
  for (const [address, remedy] of [
    [url(1, "/", "other.example.test"), "console.allowed.hosts"],
    [url(2, "/", "other.example.test"), "console.allowed.hosts"],
    [url(4, "/elsewhere"), "console.base.path"],
  ]) {
    await page.goto(address);
    await tab.sees(remedy, page);
  }
}

withTab(async (tab) => {
  await pollQuickly(tab);
  await tab.page.goto(url(0, "/kafka"));
  await logIn(tab, ...login.split(":"));
  await runSteps([
    createsTopicsAndAddsPartitions, registersSchemas, producesWithTheSchemaAndSendsElsewhere, addsAUserWithAcls,
    showsTheQuorumAndChangesABroker, aLogoutHoldsOnBothNodes, aRestrictedUserSearchesAndCanChangeNothing,
    theOtherConfigurationsWork, aRefusalIsNoBlankPage,
  ], tab);
}, { httpCredentials: { username: "staff", password: "secret" } });
