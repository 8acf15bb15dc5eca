// Finds the binary: BARNABAS_BINARY, then this package's own, then the PATH.
"use strict";

const { accessSync, constants, existsSync, realpathSync, statSync } = require("node:fs");
const { machine } = require("node:os");
const { basename, delimiter, join, resolve } = require("node:path");

/**
 * Returns the file to run, and its environment.
 *
 * A `barnabas` in the PATH can be cli.js, or a package manager's script that runs it. Such a script cannot be
 * recognized, so each process passes on the files that were tried, and the next one skips them.
 */
function findBinary() {
  const system = `${process.platform}-${machine()}`;
  const bundled = join(__dirname, "bin", system, "barnabas");
  const chosen = process.env.BARNABAS_BINARY;
  if (!chosen && existsSync(bundled)) return { file: bundled, env: process.env };

  const chosenFiles = chosen ? locate(chosen) : [];
  if (chosen && chosenFiles.length === 0) throw new Error(`BARNABAS_BINARY is ${chosen}, which is not a program`);
  const tried = process.env.BARNABAS_TRIED_COMMANDS?.split(delimiter) ?? [];
  const command = realpathSync(join(__dirname, "cli.js"));
  const candidates = [...chosenFiles, ...locate(bundled), ...locate("barnabas")];
  const file = candidates.find((it) => !tried.includes(it) && realpathSync(it) !== command);
  if (!file) {
    throw new Error(
      `This package has no binary for ${system}. Run \`barnabas dev\` in the container image and set ` +
        "BARNABAS_CONTROL_URL to its control URL, which is the way on Windows. Or run " +
        "`cargo install --locked --path .` in a clone of Barnabas, and put `barnabas` in the PATH or its path in " +
        "BARNABAS_BINARY.",
    );
  }
  return { file, env: { ...process.env, BARNABAS_TRIED_COMMANDS: [...tried, file].join(delimiter) } };
}

/**
 * Returns the programs that a path or a name in the PATH stands for.
 * @param {string} name
 */
function locate(name) {
  const directories = basename(name) === name ? (process.env.PATH ?? "").split(delimiter).filter(Boolean) : ["."];
  return directories.map((directory) => resolve(directory, name)).filter(isProgram);
}

/** @param {string} file */
function isProgram(file) {
  // There is no binary for Windows, where a file of this name is npm's shell script.
  if (process.platform === "win32") return false;
  try {
    accessSync(file, constants.X_OK);
    return statSync(file).isFile();
  } catch {
    return false;
  }
}

module.exports = { findBinary };
