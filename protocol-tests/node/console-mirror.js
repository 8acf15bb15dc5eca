// Shows a healthy, a stopped and a promoted copy. The argument is the URL of the console.
"use strict";

const assert = require("node:assert/strict");

const { pollQuickly, runSteps, withTab } = require("./console-browser.js");

const [, url] = process.argv.slice(2);

async function theViewHasTopicsGroupsAndProblems(tab) {
  await tab.open("Mirror");
  await tab.seesRows("Mirrored topics", ["Topic", "State"], [["deleted", "stopped"], ["moved", "promoted"], ["orders", "copying"]]);
  await tab.seesRow("Mirrored topics", { Topic: "orders", "Records behind": "0", Delay: /^[\d.]+ m?s$/ });
  await tab.seesRow("Mirrored groups", { Group: "billing", Topic: "orders", "Records behind": "0" });
  await tab.sees("deleted: the source does not list it");
  await tab.audit();
}

async function onlyAPromotedTopicOffersToProduce(tab) {
  const produce = tab.page.getByRole("button", { name: "Produce", exact: true });
  await tab.follow("orders");
  await tab.sees("This topic is a read-only copy");
  assert.equal(await produce.count(), 0);
  await tab.audit();
  await tab.open("Mirror", "moved");
  await produce.waitFor();
  assert.equal(await tab.page.getByText("read-only copy").count(), 0);
}

withTab(async (tab) => {
  await pollQuickly(tab);
  await tab.page.goto(url);
  await runSteps([theViewHasTopicsGroupsAndProblems, onlyAPromotedTopicOffersToProduce], tab);
});
