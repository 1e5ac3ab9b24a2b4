"use strict";
// Part of call.cjs: runs each case of a series in a new context. `judging::calls::reuse` in the executor describes the protocol.
//
// The harness and the libraries are loaded into each context too, so that the program's arguments have its own prototypes.
const { openSync, readFileSync, readSync, writeSync } = require("fs");
const { createRequire, isBuiltin } = require("module");
const { promiseHooks } = require("v8");
const { Script, constants, createContext } = require("vm");

function memoize(compute) {
  const known = new Map();
  return (key) => known.get(key) ?? known.set(key, compute(key)).get(key);
}

const newGlobal = () => createContext(constants.DONT_CONTEXTIFY);
const read = memoize((path) => readFileSync(path, "utf8"));
const compilerFor = memoize((filename) => memoize((code) => new Script(code, { filename })));
const resolverFor = memoize((path) => memoize(createRequire(path).resolve));
const compileModule = memoize((path) => {
  const body = path.endsWith(".json") ? `module.exports = ${read(path)}` : read(path);
  return new Script(`(function (exports, require, module) {${body}\n})`, { filename: path });
});

/** The globals that Node adds to those of the language. */
let nodeNames;

/** The globals and modules of one case. */
class Context {
  /** True once the program could have changed Node's own objects, or have set a timer. */
  hasUsedNode = false;
  read = read;
  #global = newGlobal();
  #modules = new Map();
  #loading = 0;
  #isInProgram = false;
  #giveUp;

  /** `giveUp` ends the process if the program needs Node's own context. */
  constructor(giveUp) {
    this.#giveUp = giveUp;
    this.#global.global = this.#global;
    this.#defineLazily("console", () => (this.#global.console = new console.Console(process.stdout, process.stderr)));
    nodeNames ??= Object.getOwnPropertyNames(globalThis).filter((name) => !(name in this.#global));
    for (const name of nodeNames) {
      this.#defineLazily(name, () => {
        this.hasUsedNode ||= this.#loading === 0;
        return name === "structuredClone" ? this.watch(structuredClone) : globalThis[name];
      });
    }
  }

  #defineLazily(name, get) {
    const set = (value) => Object.defineProperty(this.#global, name, { value, writable: true });
    Object.defineProperty(this.#global, name, { configurable: true, get, set });
  }

  run = (code, filename) => this.asProgram(() => compilerFor(filename)(code).runInContext(this.#global, { displayErrors: false }));

  /** Calls a function that runs code of the program. */
  asProgram = (action) => {
    const was = this.#isInProgram;
    this.#isInProgram = true;
    try {
      return action();
    } finally {
      this.#isInProgram = was;
    }
  };

  /** Handles a new promise. One of the program could outlast its case. */
  notePromise() {
    if (this.#isInProgram && this.#loading === 0) this.#giveUp();
  }

  /** Returns a stand-in for a function of Node whose arrays and objects would have foreign prototypes. */
  watch(nodeFunction) {
    return new Proxy(nodeFunction, { apply: this.#giveUp });
  }

  /** Returns the exports of this context's copy of a module. */
  require(path) {
    if (!this.#modules.has(path)) {
      const module = { exports: new this.#global.Object(), context: this };
      const requireBeside = (name) => (isBuiltin(name) ? require(name) : this.require(resolverFor(path)(name)));
      this.#modules.set(path, module);
      this.#loading++;
      try {
        compileModule(path).runInContext(this.#global).call(module.exports, module.exports, requireBeside, module);
      } finally {
        this.#loading--;
      }
    }
    return this.#modules.get(path).exports;
  }
}

/** Returns whether the program at a path can run in a new context. */
exports.suits = (path) => {
  if (!constants?.DONT_CONTEXTIFY) return false;
  try {
    return Boolean(compilerFor(path)(read(path)));
  } catch {
    // It is a module, or has a syntax error.
    return false;
  }
};

/** Calls `runCase` with the exports of a fresh call.cjs and the text of each case. Returns when the next case needs a new process. */
exports.runSeries = async (runCase, write) => {
  const ended = openSync("__quorun__/ended", "w");
  const resume = openSync("__quorun__/resume", "r");
  const byte = Buffer.alloc(1);
  const giveUp = () => {
    write("~");
    process.exit(0);
  };
  let context;
  promiseHooks.onInit(() => context?.notePromise());
  do {
    context = new Context(giveUp);
    await runCase(context.require(require.main.filename), readFileSync("__quorun__/input", "utf8"));
    if (context.hasUsedNode) return;
    process.removeAllListeners("uncaughtException");
    writeSync(ended, "0");
  } while (readSync(resume, byte));
};
