// Interpreter of a session in JavaScript. interpreter.py describes its files and pipes.
const { existsSync, readFileSync, readSync, writeFileSync, writeSync } = require("fs");
const [inspector, util, v8, vm] = ["inspector", "util", "v8", "vm"].map(require);
const [go, done, folder] = process.argv.splice(2);

/** Expressions that return modules, and what these export, by their value. */
const imported = new Map();
const load = require("module").createRequire(process.cwd() + "/");
globalThis.require = Object.assign((name) => {
  const module = load(name);
  if (Object(module) === module && !imported.has(module)) {
    const source = `require(${JSON.stringify(name)})`;
    imported.set(module, source);
    for (const [key, { value }] of Object.entries(Object.getOwnPropertyDescriptors(module))) {
      if (typeof value === "function" && !imported.has(value)) {
        imported.set(value, `${source}[${JSON.stringify(key)}]`);
      }
    }
  }
  return module;
}, load);

const session = new inspector.Session();
session.connect();
/** Place through which values pass between the inspector and this program. */
const passed = (globalThis.__passed__ = {});
const known = new Set(Object.getOwnPropertyNames(globalThis));
const objectGroup = "run";

/** Calls a method that the inspector answers at once. */
function ask(method, parameters) {
  let answer;
  session.post(`Runtime.${method}`, parameters, (_, result) => (answer = result));
  return answer;
}

/** Returns the value that the inspector has described. */
function valueOf({ objectId, unserializableValue, value }) {
  if (!objectId) {
    return unserializableValue ? vm.runInThisContext(unserializableValue) : value;
  }
  const functionDeclaration = "function () { 'use strict'; __passed__.value = this }";
  ask("callFunctionOn", { objectId, functionDeclaration });
  return passed.value;
}

/** Returns whether a function has variables of an enclosing one, which its source lacks. */
function isClosure(value) {
  passed.value = value;
  const parts = ({ objectId }) => ask("getProperties", { objectId, ownProperties: true });
  const { result } = ask("evaluate", { expression: "__passed__.value", objectGroup });
  const scopes = parts(result).internalProperties.find(({ name }) => name === "[[Scopes]]");
  // A class has a block of its own.
  const harmless = /^class\b/.test(value) ? /^(Global|Script|Block)/ : /^(Global|Script)/;
  const isEnclosing = ({ value }) => value.objectId && !harmless.test(value.description);
  return !scopes || parts(scopes.value).result.some(isEnclosing);
}

/** Returns the variables in the form in which they are saved, and the names of the others. */
function variables() {
  const state = { values: {}, sources: {}, classes: {} };
  const lost = [];
  const properties = Object.getOwnPropertyNames(globalThis).filter((name) => !known.has(name));
  // Constants and classes are no properties. Only the inspector lists them.
  for (const name of new Set([...properties, ...ask("globalLexicalScopeNames", {}).names])) {
    try {
      const value = vm.runInThisContext(name);
      if (typeof value === "function") {
        if (imported.has(value) || !isClosure(value)) {
          state.sources[name] = imported.get(value) ?? String(value);
          continue;
        }
      } else if (isCopied(value, name, state)) {
        continue;
      } else if (imported.has(value)) {
        state.sources[name] = imported.get(value);
        continue;
      }
    } catch (error) {
      // The declaration has failed, so there is no value.
      if (error instanceof ReferenceError) continue;
    }
    lost.push(name);
  }
  return [state, lost];
}

/** Adds a value to the state if its copy is equal to it. Objects within it lose their classes. */
function isCopied(value, name, state) {
  try {
    const copy = v8.deserialize(v8.serialize(value));
    const kind = value?.constructor;
    const needsClass = kind !== copy?.constructor && vm.runInThisContext(kind.name) === kind;
    if (needsClass) {
      // Private fields are not copied.
      for (let base = kind; base; base = Object.getPrototypeOf(base)) {
        if (/\.#|^function \w.*\[native code\]/.test(base)) return false;
      }
      Object.setPrototypeOf(copy, kind.prototype);
    }
    if (!util.isDeepStrictEqual(value, copy)) return false;
    state.values[name] = value;
    if (needsClass) state.classes[name] = kind.name;
    return true;
  } catch {
    return false;
  }
}

/** Restores the variables. Returns the names of those that cannot be made again. */
function restore() {
  if (!existsSync(`${folder}/state`)) return [];
  const { values, sources, classes } = v8.deserialize(readFileSync(`${folder}/state`));
  Object.assign(globalThis, values);
  const fails = (make) => (name) => {
    try {
      globalThis[name] = make(name);
      return false;
    } catch {
      return delete globalThis[name];
    }
  };
  const define = fails((name) => vm.runInThisContext(`(${sources[name]})`));
  let missing = Object.keys(sources);
  // A class needs its base, which may come later.
  for (let before = Infinity; missing.length < before; missing = missing.filter(define)) {
    before = missing.length;
  }
  const adopt = fails((name) =>
    Object.setPrototypeOf(values[name], globalThis[classes[name]].prototype),
  );
  return [...missing, ...Object.keys(classes).filter(adopt)];
}

const unrestored = restore();
let value, failure;

function fail(error) {
  const lines = util.inspect(error).split("\n");
  const own = lines.findIndex((line) => /^\s+at .*node:(inspector|vm)/.test(line));
  const traceback = [(own < 0 ? lines : lines.slice(0, own)).join("\n") + "\n"];
  failure ??= {
    ename: String(error?.name ?? "Error"),
    evalue: String(error?.message ?? lines[0]),
    traceback,
  };
}

function save(code, ended) {
  const [state, lost] = variables();
  ask("releaseObjectGroup", { objectGroup });
  writeFileSync(`${folder}/state`, v8.serialize(state));
  const shown = value === undefined ? null : util.inspect(value);
  const about = { code, ended, lost, shown, error: failure, unrestored: unrestored.splice(0) };
  writeFileSync(`${folder}/about`, JSON.stringify(about));
  writeSync(Number(done), "\n");
}

function run() {
  if (readSync(Number(go), Buffer.alloc(1)) === 0) process.reallyExit(0);
  [value, failure, process.exitCode] = [undefined, undefined, undefined];
  const expression = `${readFileSync(`${folder}/code`, "utf8")}\n//# sourceURL=session.js`;
  // As in the console of a browser, code can use `await` and declare a name again.
  passed.run = () =>
    session.post(
      "Runtime.evaluate",
      { expression, objectGroup, replMode: true },
      (error, answer) => {
        if (error) return;
        if (answer.exceptionDetails) fail(valueOf(answer.exceptionDetails.exception));
        else value = valueOf(answer.result);
      },
    );
  vm.runInThisContext("__passed__.run()", { breakOnSigint: true });
}

process.on("uncaughtException", fail);
// Timers and sockets of the code end only with the interpreter.
process.on("SIGINT", () => process.exit(130));
process.on("beforeExit", () => {
  save(failure ? 1 : (process.exitCode ?? 0), false);
  setImmediate(run);
});
process.on("exit", (code) => save(code, true));
setImmediate(run);
