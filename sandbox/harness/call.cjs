"use strict";
// Calls a function of a JavaScript program, or runs assertions about it. `judging::calls` in the executor describes the protocol.
const { closeSync, existsSync, openSync, readFileSync, unlinkSync, writeFileSync } = require("fs");
const { createRequire } = require("module");
const { resolve } = require("path");
const { Script } = require("vm");
const errors = require("./errors.cjs");

// The program may replace these, or use their names.
const { Array, JSON, Map, Number, Object, Promise, Set, String, process } = globalThis;
Object.defineProperty(globalThis, "eval", { configurable: false, writable: false });
const runScript = Function.prototype.call.bind(Script.prototype.runInThisContext);
/** The context of one case, if contexts.cjs has loaded this copy of the file. */
const { context } = module;
const run = context?.run ?? ((code, filename) => runScript(new Script(code, { filename })));
const asProgram = context?.asProgram ?? ((action) => action());
const cpuUsage = process.cpuUsage.bind(process);

const RESULT_ARGUMENT = process.env.QUORUN_RESULT_ARGUMENT;

class NotJson extends Error {}

let lapEnd = 0;

/** Returns the microseconds of CPU time since the previous call. */
function lap() {
  const { user, system } = cpuUsage();
  const start = lapEnd;
  lapEnd = user + system;
  return lapEnd - start;
}

function encode(value, depth = 0) {
  const inner = (item) => encode(item, depth + 1);
  if (depth > 1000) throw new NotJson("it contains itself, or is nested too deeply");
  if (value === undefined || value === null) return "null";
  if (typeof value === "string") return JSON.stringify(value);
  if (Number.isInteger(value) && !Number.isSafeInteger(value)) return String(BigInt(value));
  if (typeof value === "boolean" || typeof value === "bigint" || Number.isFinite(value)) return String(value);
  if (typeof value !== "object") throw new NotJson(typeof value === "number" ? String(value) : `a ${typeof value}`);
  if (Array.isArray(value) || ArrayBuffer.isView(value) || value instanceof Set) return `[${Array.from(value, inner)}]`;
  if (!(value instanceof Map) && ![null, Object.prototype].includes(Object.getPrototypeOf(value))) {
    throw new NotJson(`an object of the class ${value.constructor?.name} in the place of a plain value`);
  }
  const entries = value instanceof Map ? [...value] : Object.entries(value);
  return `{${entries.map(([key, item]) => `${JSON.stringify(String(key))}:${inner(item)}`)}}`;
}

/** Runs the program, and makes its exports global. Returns a function that evaluates code in its scope. */
async function load(path, hidesHarness) {
  const source = context?.read(path) ?? readFileSync(path, "utf8");
  errors.rewriteStackTraces(path, source, hidesHarness);
  lap();
  let script;
  try {
    if (!context) script = new Script(source, { filename: path });
  } catch (error) {
    if (!/^\s*(import|export)\b/m.test(source)) throw error;
    writeFileSync(`${path}.mjs`, `${source}\n;export const __evaluate = (code) => eval(code);`);
    const exported = await import(`${path}.mjs`);
    Object.assign(globalThis, exported);
    return exported.__evaluate;
  }
  const own = { exports: {} };
  Object.assign(globalThis, { module: own, exports: own.exports });
  if (context) run(source, path);
  else runScript(script, { displayErrors: !hidesHarness });
  Object.assign(globalThis, typeof own.exports === "function" ? { [own.exports.name]: own.exports } : own.exports);
  return run;
}

/** Calls the first function that the program has at one of these places, and returns the record. */
async function call(evaluate, places, values, conversions) {
  for (const { name, method, builtIn } of places) {
    const found = evaluate(`typeof ${name} === "undefined" ? null : ${name}`);
    const owner = method && found?.prototype && !found[method] ? asProgram(() => new found()) : found;
    const target = method ? owner?.[method] : found;
    if (typeof target !== "function" || found === builtIn) continue;
    const nodes = conversions?.(method ?? name);
    const passed = nodes ? values.map(nodes.argument) : values;
    const returned = await asProgram(() => target.apply(method && owner, passed));
    const value = RESULT_ARGUMENT ? passed[RESULT_ARGUMENT] : returned;
    try {
      return "=" + encode(nodes ? nodes.result(value, RESULT_ARGUMENT) : value);
    } catch (error) {
      if (!(error instanceof NotJson)) throw error;
      return "!" + error.message;
    }
  }
  return `?the program has no function ${places[0].path}`;
}

/** Loads a program that has no signature. Returns a function from a case to its record. */
async function startUntyped(path, names) {
  const places = names.split(",").map((path) => {
    const [name, method] = path.split(".");
    return { path, name, method, builtIn: globalThis[name] };
  });
  require("./libraries/globals.cjs")(places.map(({ name }) => name));

  const typed = path.replace(/js$/, "ts");
  const source = readFileSync(process.sourceMapsEnabled && existsSync(typed) ? typed : path, "utf8");
  const nodes = /ListNode|TreeNode/.test(source) ? require("./nodes.cjs") : null;
  const evaluate = await load(path, true);
  const conversions = nodes && ((name) => nodes(source, name, evaluate, NotJson));
  return (text) => call(evaluate, places, JSON.parse(text), conversions);
}

/** Waits for the writes to full pipes, and then calls `next` before the program's own promises go on. */
async function flush(next) {
  for (const stream of [process.stdout, process.stderr]) {
    if (stream.writableLength) await new Promise((written) => stream.write("", written));
  }
  next?.();
}

const exit = (status) => flush(() => process.exit(status));

function take(name) {
  const text = readFileSync(`__quorun__/${name}`, "utf8");
  unlinkSync(`__quorun__/${name}`);
  return text;
}

/** Defines what a module at this path would have. */
function defineModuleNames(path, requireBeside) {
  Object.assign(globalThis, { require: requireBeside, __filename: path, __dirname: resolve(path, "..") });
}

/** Writes the records of the first `count` cases. */
async function runCases({ cases, finish, write }, count, record) {
  for (let n = 0; n < count; n++) {
    write(await record(n));
    if (cases.length > 1) for (const stream of [process.stdout, process.stderr]) stream.write("\0\x1e");
  }
  await finish();
}

async function runAssertions(job) {
  const { cases, names, path, requireBeside, write } = job;
  const assertions = new (require("./check.cjs"))(take("setup"), cases, take("proofs").split("\n"), names === "--plain");
  if (assertions.broken) return write(assertions.broken);
  defineModuleNames(path, requireBeside);
  assertions.prepare(await load(path, false), requireBeside, (record) => {
    write(record);
    process.exit(0);
  });
  await runCases(job, assertions.scripts.length, (n) => assertions.check(n));
}

async function runCalls(job) {
  const { cases, names, path, requireBeside, write } = job;
  defineModuleNames(path, context?.watch(requireBeside) ?? requireBeside);
  const fail = (error) => {
    write("^" + errors.summary(error));
    process.stderr.write(errors.report(error));
    return exit(1);
  };
  const programHasHandler = () => process.listenerCount("uncaughtException") > 1;
  process.on("uncaughtException", (error) => {
    if (!programHasHandler()) fail(error);
  });
  try {
    const startTyped = () => require("./typed/call.cjs")({ load: () => load(path, true), run, asProgram, encode, NotJson });
    const record = await (names === "--signature" ? startTyped() : startUntyped(path, names));
    await runCases(job, cases.length, async (n) => {
      const text = await record(cases[n]);
      write(`@${lap()}`);
      return text;
    });
  } catch (error) {
    if (programHasHandler()) throw error;
    if (!errors.isSyntaxErrorOfModule(error)) return fail(error);
    process.removeAllListeners("uncaughtException");
    throw error;
  }
}

async function main() {
  const [, program, names] = process.argv.splice(1, 3, resolve(process.argv[2]));
  const cases = readFileSync(0, "utf8").split("\0");
  closeSync(0);
  openSync("/dev/null", "r");
  const records = openSync("__quorun__/records", "a");
  const write = (record) => writeFileSync(records, record.replaceAll("\n", " ") + "\n");
  const path = resolve(program);
  const job = { cases, names, path, requireBeside: createRequire(path), write, finish: () => exit(0) };
  if (!names || names === "--plain") return runAssertions(job);

  const contexts = existsSync("__quorun__/ended") ? require("./contexts.cjs") : null;
  if (!contexts?.suits(path)) return runCalls(job);
  await contexts.runSeries((harness, text) => harness.runCalls({ ...job, cases: [text], finish: flush }), write);
  process.exit(0);
}

exports.runCalls = runCalls;
if (!context) main();
