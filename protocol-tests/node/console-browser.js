// A tab of Chromium on the console, for the tests of the page and for its screenshot.
"use strict";

const assert = require("node:assert/strict");
const { existsSync, readFileSync } = require("node:fs");
const { delimiter, join } = require("node:path");
const { setTimeout: sleep } = require("node:timers/promises");

const axe = require("axe-core");
const { chromium } = require("playwright-core");

const LIMIT_MS = 40_000;

/** Runs `use` with a new tab, and ends the process. Any error in the browser's console is a failure. */
async function withTab(use, options = {}) {
  const executablePath = process.env.PATH.split(delimiter).map((directory) => join(directory, "chromium")).find(existsSync);
  assert(executablePath, "chromium is not on the PATH; scripts/install-test-tools installs it");
  const browser = await chromium.launch({
    executablePath,
    args: [
      "--disable-background-networking", "--disable-component-update", "--disable-sync", "--disable-quic",
      "--no-first-run", "--no-proxy-server", "--host-resolver-rules=MAP *.example.test 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
    ],
  });
  const context = await browser.newContext({ viewport: { width: 1280, height: 800 }, timezoneId: "Asia/Kolkata", ...options });
  context.setDefaultTimeout(LIMIT_MS);
  const tab = new Tab(await context.newPage());
  let status = 0;
  try {
    await use(tab);
    assert.deepEqual(tab.errors, []);
    console.log("all steps have passed");
  } catch (error) {
    console.error(error, tab.errors, (await tab.page.locator("body").innerText()).slice(0, 3000));
    status = 1;
  }
  await browser.close();
  // Clients with a killed broker would take long to disconnect.
  process.exit(status);
}

/**
 * Finds everything by its role and its name, as a user does. The slow actions print a line, because the test that has
 * started this script gives up after a long silence, and a busy machine needs minutes for a step of many actions.
 */
class Tab {
  errors = [];

  constructor(page) {
    this.page = page;
    this.dialog = page.getByRole("dialog");
    page.on("console", (message) => message.type() === "error" && this.errors.push(message.text()));
    page.on("pageerror", (error) => this.errors.push(error.stack));
    page.on("dialog", (dialog) => {
      this.errors.push(`a script has opened a dialog: ${dialog.message()}`);
      dialog.dismiss();
    });
  }

  /** Follows links, one after the other. The first one is that of a section. */
  async open(section, ...names) {
    console.log(`  opening ${[section, ...names].join(", ")}`);
    await this.page.getByRole("navigation", { name: "Sections" }).getByRole("link", { name: section }).click();
    await this.page.getByRole("heading", { name: section, level: 1 }).waitFor();
    for (const name of names) await this.follow(name);
  }

  follow(name) {
    return this.page.getByRole("main").getByRole("link", { name, exact: true }).first().click();
  }

  press(name, within = this.page) {
    console.log(`  pressing ${name}`);
    return within.getByRole("button", { name, exact: true }).click();
  }

  /** Presses a button of the dialog, and waits until the dialog has closed. */
  async confirm(name) {
    await this.press(name, this.dialog);
    await this.dialog.waitFor({ state: "detached" });
  }

  /** Fills the fields with these labels. */
  async fill(values, within = this.page) {
    for (const [label, value] of Object.entries(values)) {
      const field = within.getByLabel(label, { exact: true });
      const isSelect = await field.evaluate((element) => element.tagName === "SELECT");
      await (isSelect ? field.selectOption({ label: value }) : field.fill(value));
    }
  }

  sees(text, within = this.page) {
    return within.getByText(text).first().waitFor();
  }

  /** Returns the text of a main figure of the view. */
  figure(name) {
    return this.page.locator(`.stats dt:text-is("${name}") + dd`).innerText();
  }

  /** Returns the rows of a table, each as the texts of these columns. */
  rows(label, ...columns) {
    return this.page.locator(`table[aria-label="${label}"]`).evaluate((table, columns) => {
      const [titles, ...rows] = [...table.rows].map((row) => [...row.cells].map((cell) => cell.textContent));
      return rows.map((row) => columns.map((column) => row[titles.indexOf(column)]));
    }, columns);
  }

  /** Waits until a table has exactly these rows. */
  seesRows(label, columns, expected) {
    return eventually(async () => assert.deepEqual(await this.rows(label, ...columns), expected));
  }

  /** Waits until a table has this row among others. */
  seesRow(label, expected) {
    return eventually(async () => {
      const rows = await this.rows(label, ...Object.keys(expected));
      const matches = (cell, wanted) => (wanted instanceof RegExp ? wanted.test(cell) : cell === wanted);
      assert(rows.some((row) => Object.values(expected).every((wanted, at) => matches(row[at], wanted))), JSON.stringify(rows));
    });
  }

  /** Returns the bytes of the file that a button saves. */
  async download(name) {
    const [download] = await Promise.all([this.page.waitForEvent("download"), this.press(name)]);
    return readFileSync(await download.path());
  }

  /** Fails for serious findings of axe-core in either theme, and for a view that is wider than a narrow window. */
  async audit() {
    const { page } = this;
    console.log(`  auditing ${page.url()}`);
    const directory = process.env.PROTOCOL_TESTS_SCREENSHOTS;
    if (directory) await page.screenshot({ path: join(directory, `${Date.now()}.png`) });
    if (!(await page.evaluate("'axe' in window"))) await page.evaluate(axe.source);
    // The themes differ only in their colours.
    for (const [colorScheme, runOnly] of [["dark", ["color-contrast"]], ["light", undefined]]) {
      await page.emulateMedia({ colorScheme });
      const findings = await page.evaluate(async (options) => {
        const { violations } = await globalThis.axe.run(options);
        return violations.filter(({ impact }) => impact === "serious" || impact === "critical")
          .flatMap(({ id, nodes }) => nodes.map(({ html, failureSummary }) => `${id}: ${html}: ${failureSummary}`));
      }, { runOnly, preload: false, resultTypes: ["violations"] });
      assert.deepEqual(findings, [], `${page.url()} in the ${colorScheme} theme`);
    }
    const size = page.viewportSize();
    await page.setViewportSize({ width: 380, height: size.height });
    await eventually(async () => assert.equal(await page.evaluate("document.documentElement.scrollWidth"), 380));
    await page.setViewportSize(size);
  }
}

/** Repeats a check until it throws no more, and returns its result. */
async function eventually(check) {
  for (const end = performance.now() + LIMIT_MS; ; await sleep(50)) {
    try {
      return await check();
    } catch (error) {
      if (performance.now() > end) throw error;
    }
  }
}

/** Runs steps one after the other, and prints the name and the time of each. */
async function runSteps(steps, ...parameters) {
  for (const step of steps) {
    const start = performance.now();
    await step(...parameters);
    console.log(`${step.name}: ${Math.round(performance.now() - start)} ms`);
  }
}

/** Makes the page poll every 500 ms instead of every 2 s, so that a test waits less for each change. */
function pollQuickly({ page }) {
  return page.addInitScript(() => {
    const { setTimeout } = globalThis;
    globalThis.setTimeout = (run, ms) => setTimeout(run, ms === 2000 ? 500 : ms);
  });
}

module.exports = { eventually, pollQuickly, runSteps, withTab };
