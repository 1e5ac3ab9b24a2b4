"use strict";
// Part of call.cjs: runs assertions about a JavaScript program, and notices whether they check anything.
const assert = require("assert");
const { Script } = require("vm");
const Originals = require("./originals.cjs");

// The program may replace these, or use their names.
const { Object, Promise, Proxy, Reflect, console, process, setImmediate } = globalThis;
Object.freeze(assert);
Object.freeze(assert.strict);

/** Comments and strings, which are passed over, and the tokens that are rewritten. */
const TOKENS = new RegExp(
  [
    /\/\/.*|\/\*[^]*?\*\//,
    /"[^"\\\n]*(?:\\[^][^"\\\n]*)*"|'[^'\\\n]*(?:\\[^][^'\\\n]*)*'|`[^`\\]*(?:\\[^][^`\\]*)*`/,
    /(?<![.\w$])(?:(?<branch>if\s*\((?!\s*require\.main))|(?<handler>catch\s*(?:\(\w*\)\s*)?\{))/,
    /(?<![.\w$])(?:(?<verdict>process\.exit(?=\((?!\s*\d*\s*\))))|(?<exit>process\.exit\b)|(?<context>\w+)\.assert\.)/,
  ]
    .map((part) => part.source)
    .join("|"),
  "g",
);
/** Ways to fail without a comparison by `assert`. Where the tests have one, each of their branches is a check. */
const FAILURES = /(?<![.\w$])(?:throw\b(?!\s*:)|process\.exit\((?!\s*0?\s*\))|process\.exitCode\b|assert(?:\.ok)?\(\s*false\b)|\b(?:assert|strict)\.fail\(/;
/** Names that code declares or assigns. */
const DECLARED = /\b(?:function|class)\s+([\w$]+)|(?<![\w$])([\w$]+)\s*=(?![=>])/g;
/** Imports of packages at the top level. */
const IMPORTS = /^(?:(?:const|let|var) [^=\n]*= ?(?:__toESM\()?)?require\(["']([^."'][^"'\n]*)["']\)/gm;
const DEFINED = /^[ \t]*(?:(?:async\s+)?function\s+|(?:const|let|var)\s+)(test\w*|check|main|run\w*Tests?)\b/gm;

function parses(code) {
  try {
    return Boolean(new Script(code));
  } catch {
    return false;
  }
}

const awaiting = (code) => `(async () => {${code}\n})()`;

/** Returns code without TypeScript's types and without imports. Throws if it cannot be parsed. */
function plain(code) {
  // A call with type arguments is also a valid comparison.
  const mayHaveTypes = process.sourceMapsEnabled && /\w<[\w\s,|[\]]+>\(/.test(code);
  if (!mayHaveTypes && (parses(code) || parses(awaiting(code)))) return code;
  const options = ["--loader=ts", "--log-level=error", ...(/^\s*(import|export)\b/m.test(code) ? ["--format=cjs"] : [])];
  const { status, stdout, stderr } = require("child_process").spawnSync("esbuild", options, { input: code, maxBuffer: Infinity });
  if (status !== 0) throw new SyntaxError(/\[ERROR\] (.*)/.exec(stderr)?.[1] ?? "it is no JavaScript, and esbuild cannot be run; install that for imports and types");
  return String(stdout);
}

/** Returns code. Throws if it imports a package that is missing. */
function complete(code) {
  for (const [, name] of code.matchAll(IMPORTS)) require.resolve(name);
  return code;
}

/** Returns whether an assertion can fail by itself, or through something that it takes from the setup. */
function canFail(setup, assertion) {
  const mask = (code) => code.replace(TOKENS, (token) => (/^["'`]/.test(token) ? '""' : token.replace(/^\/[^]*/, "")));
  const own = mask(assertion);
  const shared = mask(setup);
  if (FAILURES.test(own)) return true;
  if (!FAILURES.test(shared)) return false;

  const words = own.split(/[^\w$]+/);
  return [...shared.matchAll(DECLARED)].some((match) => words.includes(match[1] ?? match[2]));
}

/** Lets code report the checks that it makes without `assert`, and its exit. */
function rewritten(code, hasFailures) {
  const changed = code.replace(TOKENS, (token, ...rest) => {
    const { branch, handler, verdict, exit, context } = rest.at(-1);
    if (verdict) return "__tests.checked(__tests).exit";
    if (exit) return "__tests.exit";
    if (context) return `__tests.checked(${context}).assert.`;
    return hasFailures && (branch || handler) ? `${token}__tests.checked()${branch ? "," : ";"}` : token;
  });
  // A regular expression in the code can look like the start of a string.
  return parses(awaiting(changed)) ? changed : code;
}

/** Returns an assertion as a script that also calls the tests that it only defines. */
function script(code, hasFailures) {
  const names = Array.from(code.matchAll(DEFINED), (match) => match[1]);
  const bare = code.replace(TOKENS, (token) => (/^[/"']/.test(token) ? "" : token));
  const idle = names.filter((name) => bare.split(new RegExp(`(?<![.\\w$])${name}(?![\\w$])`)).length === 2);
  const calls = idle.length ? `__tests.run([${idle.map((name) => `typeof ${name} === "function" && ${name}`)}])` : "";
  const text = rewritten(code, hasFailures);
  return parses(text) ? `${text}\n;${calls}` : awaiting(`${text}\n;return ${calls}`);
}

module.exports = class Assertions {
  /** Record for the first assertion, if it or the setup cannot be parsed. A later one waits until it is the first of a process. */
  broken;
  scripts = [];
  #setup;
  #evaluate;
  #proofs;
  #halves;
  #current;
  #originals;
  /** True if an assertion needs no check, and may catch one that has failed. */
  #isPlain;

  constructor(setup, texts, proofs, isPlain) {
    this.#isPlain = isPlain;
    this.#proofs = proofs;
    this.#halves = proofs.map((proof) => proof.slice(0, proof.length / 2));
    this.#originals = new Originals(isPlain ? "" : [setup, ...texts].join("\n"));
    try {
      setup = complete(plain(setup));
      this.#setup = rewritten(setup, canFail("", setup));
      if (!parses(setup)) throw new SyntaxError("the setup cannot use await or return");
      for (const text of texts) {
        // Node's runner works once in a process. In version 18, it crashes if its caller has no name.
        const hasRunner = /node:test/.test(setup + text);
        this.scripts.push(script(complete(plain(text)), canFail(setup, text)) + (hasRunner ? "\n//# sourceURL=assertion.js" : ""));
        if (hasRunner) break;
      }
    } catch (error) {
      if (!this.scripts.length) this.broken = `#${proofs[0]}${error.message}`;
    }
  }

  /** Returns `assert` or one of its functions, which also reports a failure that the tests catch. */
  #watched(target) {
    return new Proxy((...values) => target(...values), {
      apply: (_, self, values) => {
        this.#current.hasChecked = true;
        const isOk = [assert.ok, assert.strict].includes(target);
        try {
          return Reflect.apply(target, self, isOk ? [values[0], values[1] ?? "the value is not true"] : values);
        } catch (error) {
          if (error?.name === "AssertionError" && !this.#isPlain) this.#current.failure ??= error.message;
          throw error;
        }
      },
      get: (_, name) => (typeof target[name] === "function" && Object.hasOwn(target, name) && /^[a-z]/.test(name) ? this.#watched(target[name]) : target[name]),
      ownKeys: () => Object.keys(target),
      getOwnPropertyDescriptor: (_, name) => (Object.hasOwn(target, name) ? { configurable: true, enumerable: true } : undefined),
    });
  }

  /** Undoes what the program has replaced while it was loaded. Returns the globals that the tests must not take from it. */
  #removeShadows(evaluate) {
    const originals = this.#originals;
    const accept = originals.suspend();
    const isDefined = (name) => parses(`let ${name}`) && evaluate(`typeof ${name}`) !== "undefined";
    const ownNames = originals.unknown.filter((name) => !/^(assert|exports|module|require)$/.test(name));
    if (originals.hasAddition() || ownNames.some(isDefined)) {
      const subjects = originals.subjects();
      return Object.entries(originals.globals).filter(([name]) => !subjects.includes(name));
    }

    // The tests use nothing else of the program, so the task asks for a built-in name.
    accept();
    return [];
  }

  /** Runs the setup in a scope of its own. `end` writes a last record and ends the process. */
  prepare(evaluate, require, end) {
    // Handlers of the program would hide failures.
    process.removeAllListeners("uncaughtException").removeAllListeners("unhandledRejection");
    this.#current = {};
    const globals = this.#removeShadows(evaluate);
    const watched = this.#watched(assert);
    console.assert = (holds, message) => watched(holds, message ?? "console.assert has failed");
    this.#originals.watch(console, "assert", "console.assert");
    const module = { exports: {} };
    const load = (name) => (/^(node:)?assert(\/strict)?$/.test(name) ? this.#watched(require(name)) : require(name));
    const hooks = {
      checked: (value) => ((this.#current.hasChecked = true), value),
      exit: (code) => end(this.#record(code ?? process.exitCode)),
      run: async (functions) => {
        for (const test of functions) {
          if (test.length === 0) await test();
          else if (test.name === "check") this.#current.fault = "it defines check, but does not call it with the function to test";
        }
      },
    };
    const scope = evaluate(`(assert, console, require, module, __tests, ${globals.map(([name]) => name)}) => {{${this.#setup}\n;return (__code) => eval(__code);}}`);
    this.#evaluate = scope(watched, console, Object.assign(load, require, { main: module }), module, hooks, ...globals.map(([, value]) => value));
  }

  #record(exitCode) {
    const { failure, fault, hasChecked, proof, half } = this.#current;
    const replaced = this.#originals.restore();
    if (replaced) return `!the program replaces ${replaced}, which the tests use`;
    if (failure !== undefined || exitCode) return `!${failure ?? "a test or a callback has failed"}`;
    return (hasChecked || this.#isPlain) && !fault ? `=${half}` : `?${proof}${fault ?? "it has reached no check"}`;
  }

  /** Runs an assertion and all that it starts, such as timers, and returns the record. */
  async check(n) {
    this.#current = { proof: this.#proofs[n], half: this.#halves[n] };
    try {
      const value = await this.#evaluate(this.scripts[n]);
      if (value === false) return "!its value is false";
      this.#current.hasChecked ||= value === true;
      await new Promise((idle) => setImmediate(() => process.once("beforeExit", idle)));
      return this.#record(process.exitCode);
    } catch (error) {
      if (error?.name !== "AssertionError") throw error;
      return "!" + error.message;
    } finally {
      process.exitCode = 0;
    }
  }
};
