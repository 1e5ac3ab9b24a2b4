// Interpreter of a session in JavaScript or TypeScript. interpreter.py describes its files and pipes.
const { readFileSync, readSync, writeFileSync, writeSync } = require("fs");
const [util, vm] = ["util", "vm"].map(require);
const variables = require("./variables.js");
const { objectGroup, passed, session, valueOf } = variables;
const [go, done, folder] = process.argv.splice(2);
// Processes that the code forks would get the option for the parser.
process.execArgv.length = 0;

/** Returns the edits that turn the `import` and `export` statements of a syntax tree into those of a script. */
function* moduleEdits(node, code) {
  const text = ({ start, end }) => code.slice(start, end);
  if (node.type === "ImportDeclaration") {
    const options = (node.attributes ?? []).map(text).join();
    const load = `await __import__(${text(node.source)}${options && `, { with: { ${options} } }`})`;
    const bindings = node.specifiers.map(({ type, imported, local }) => {
      if (type === "ImportNamespaceSpecifier") return `${local.name} = ${load}`;
      const name = JSON.stringify(imported ? (imported.name ?? imported.value) : "default");
      return `${local.name} = __import__.pick(${load}, ${name}, ${text(node.source)})`;
    });
    yield [node.start, node.end, bindings.length ? `const ${bindings};` : `void ${load};`];
  } else if (node.type === "ExportNamedDeclaration" && !node.source) {
    yield [node.start, node.declaration?.start ?? node.end, ""];
  } else if (node.type === "ExportDefaultDeclaration") {
    yield [node.start, node.declaration.start, ""];
  } else if (node.type === "ImportExpression") {
    yield [node.start, node.start + "import".length, "__import__"];
  }
  for (const child of Object.values(node).flat()) {
    if (typeof child?.type === "string") yield* moduleEdits(child, code);
  }
}

/** Returns code that may use the syntax of modules as a script, with the same lines. */
function asScript(code) {
  if (!/\b(im|ex)port\b/.test(code)) return code;
  let tree;
  try {
    tree = require("internal/deps/acorn/acorn/dist/acorn").parse(code, {
      ecmaVersion: "latest",
      allowAwaitOutsideFunction: true,
      allowImportExportEverywhere: true,
    });
  } catch {
    // Running it gives the error.
    return code;
  }
  const edits = [...moduleEdits(tree, code)].sort(([one], [other]) => other - one);
  for (const [start, end, text] of edits) {
    const breaks = code.slice(start, end).replace(/[^\n]/g, "");
    code = code.slice(0, start) + text + breaks + code.slice(end);
  }
  return code;
}

/** Returns TypeScript without its types. Unused imports stay, because later code may use them. */
function withoutTypes(input) {
  const config = JSON.stringify({ compilerOptions: { verbatimModuleSyntax: true } });
  const { error, status, stdout, stderr } = require("child_process").spawnSync(
    "esbuild",
    ["--loader=ts", `--target=node${process.versions.node}`, `--tsconfig-raw=${config}`],
    { input, encoding: "utf8", maxBuffer: Infinity },
  );
  if (error) {
    const { stripTypeScriptTypes } = require("module");
    isUnstarted = !stripTypeScriptTypes;
    if (isUnstarted) throw new Error(`TypeScript needs esbuild or Node 22.13: ${error.message}`);
    // Node would warn that the function is new.
    const { emitWarning } = process;
    process.emitWarning = () => {};
    try {
      return stripTypeScriptTypes(input);
    } catch (refusal) {
      isUnstarted = refusal.code === "ERR_UNSUPPORTED_TYPESCRIPT_SYNTAX";
      throw isUnstarted ? new Error(`${refusal.message}; install esbuild for it`) : refusal;
    } finally {
      process.emitWarning = emitWarning;
    }
  }
  if (status !== 0) throw new SyntaxError(stderr.trim());
  return stdout;
}

let value, failure;
/** True if a tool is missing without which the code cannot begin. */
let isUnstarted = false;
let unrestored = [];
/** Undoes the settings that apply only to the current run. */
let leave = () => {};

function enter({ env, cwd }) {
  const before = Object.keys(env).map((name) => [name, process.env[name]]);
  const back = cwd && process.cwd();
  Object.assign(process.env, env);
  if (cwd) process.chdir(cwd);
  leave = () => {
    for (const [name, value] of before.splice(0)) {
      if (value === undefined) delete process.env[name];
      else process.env[name] = value;
    }
    if (back) variables.changeFolder(back);
  };
}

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

/** Resets the output streams, which must be idle. One that was interrupted in a write would wait for its end for ever. */
function resetOutput() {
  for (const stream of [process.stdout, process.stderr]) {
    const state = stream._writableState;
    const { constructor: State, decodeStrings, defaultEncoding, emitClose } = state;
    stream._writableState = new State({ decodeStrings, defaultEncoding, emitClose }, stream, true);
  }
}

function save(code, ended) {
  const shown = value === undefined ? null : util.inspect(value);
  writeSync(Number(done), "\n");
  leave();
  const { lost, changed } = variables.save(`${folder}/state`);
  const about = { code, ended, lost, changed, shown, error: failure, unrestored };
  if (isUnstarted) about.unstarted = true;
  writeFileSync(`${folder}/about`, JSON.stringify(about));
  unrestored = [];
  writeSync(Number(done), "\n");
}

function run() {
  if (readSync(Number(go), Buffer.alloc(1)) === 0) process.reallyExit(0);
  [value, failure, process.exitCode] = [undefined, undefined, undefined];
  isUnstarted = false;
  const settings = JSON.parse(readFileSync(`${folder}/run`, "utf8"));
  enter(settings);
  const code = readFileSync(`${folder}/code`, "utf8");
  const script = asScript(settings.language === "typescript" ? withoutTypes(code) : code);
  const expression = `${script}\n//# sourceURL=session.js`;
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
  try {
    vm.runInThisContext("__passed__.run()", { breakOnSigint: true });
  } catch (interrupt) {
    process.prependOnceListener("beforeExit", resetOutput);
    throw interrupt;
  }
}

variables.restore(`${folder}/state`).then((names) => {
  unrestored = names;
  process.on("uncaughtException", fail);
  // Timers and sockets of the code end only with the interpreter.
  process.on("SIGINT", () => process.exit(130));
  process.on("beforeExit", () => {
    save(failure ? 1 : (process.exitCode ?? 0), false);
    setImmediate(run);
  });
  process.on("exit", (code) => save(code, true));
  // The first output adds listeners.
  void [process.stdout, process.stderr];
  variables.begin();
  writeSync(Number(done), "\n");
  setImmediate(run);
});
