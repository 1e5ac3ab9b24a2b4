// Saves and restores the variables of JavaScript code. Data is cloned, and functions and classes are saved as their source.
// What cannot come back exactly is named in `lost` or `changed`.
const { existsSync, readFileSync, writeFileSync } = require("fs");
const [inspector, Module, path, util, v8, vm] = "inspector module path util v8 vm"
  .split(" ")
  .map(require);
const { getOwnPropertyDescriptors: describe, getPrototypeOf } = Object;

const start = process.cwd();
const firstEnv = { ...process.env };
/** Expressions that return modules, and what these export, by their value. */
const imported = new Map();
/** Names of the modules that code has loaded, and the arguments of its imports. */
const [modules, imports] = [new Set(), new Set()];

function note(name, module, source) {
  modules.add(name);
  if (Object(module) !== module || imported.has(module)) return module;
  imported.set(module, source);
  for (const [key, { value }] of Object.entries(describe(module))) {
    const isExport = typeof value === "function" || util.types.isModuleNamespaceObject(module);
    if (isExport && Object(value) === value && !imported.has(value)) {
      imported.set(value, `${source}[${JSON.stringify(key)}]`);
    }
  }
  return module;
}

const load = Module.createRequire(`${start}/`);
globalThis.require = Object.assign(
  (name) => note(name, load(name), `require(${JSON.stringify(name)})`),
  load,
);

// `import` resolves names from the file that it is written in.
const importer = new Module(`${start}/session.js`);
importer._compile("module.exports = (name, options) => import(name, options)", importer.id);
globalThis.__import__ = async (...parts) => {
  const key = JSON.stringify(parts);
  const module = (loaded[key] = await importer.exports(...parts));
  imports.add(key);
  return note(parts[0], module, `__import__.loaded[${JSON.stringify(key)}]`);
};
const loaded = (globalThis.__import__.loaded = {});
globalThis.__import__.pick = (module, name, from) => {
  if (name in module) return module[name];
  throw new SyntaxError(`the module '${from}' has no export named '${name}'`);
};

const session = new inspector.Session();
session.connect();
/** Place through which values pass between the inspector and this program. */
const passed = (globalThis.__passed__ = {});
const known = new Set(Object.getOwnPropertyNames(globalThis));
const objectGroup = "run";

/** Returns the values of an object's properties, without calling its getters. */
const properties = (object) => Object.values(describe(object)).map(({ value }) => value);
/** Built-in objects that programs extend, with their names and their first properties. */
const builtIns =
  "Array Boolean Date Error Function JSON Map Math Number Object Promise Set String console"
    .split(" ")
    .flatMap((name) => [
      [name, globalThis[name]],
      [`${name}.prototype`, globalThis[name].prototype],
    ])
    .filter(([, object]) => object)
    .map(([name, object]) => [name, object, properties(object)]);

/** Settings that are not saved, by their names. */
const settings = {
  "listeners of process": () => process.eventNames().map((name) => process.listenerCount(name)),
  "util.inspect": () => util.inspect.defaultOptions,
};
const showSettings = () => Object.values(settings).map((get) => JSON.stringify(get()));
let firstSettings;

/** Notes the settings as they are before any code. */
function begin() {
  firstSettings = showSettings();
}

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

/** Returns whether the source of a function or class gives the same again. */
function isLikeItsSource(value) {
  const source = String(value);
  // Static fields and blocks, computed names and the base are evaluated again.
  if (/^class\b/.test(source)) {
    const base = /^class\b[^{]*?\bextends\s+([^{]*?)\s*\{/.exec(source)?.[1];
    const isBase = /^[\w$.]+$/.test(base) && vm.runInThisContext(base) === getPrototypeOf(value);
    if ((base && !isBase) || /\bstatic\s*(\{|#?[\w$]+\s*[=;\n}])/.test(source)) return false;
  }
  const isWritten = ([key, { value: part, get, set }]) =>
    /^(length|name|prototype|constructor|arguments|caller)$/.test(key) ||
    (typeof (part ?? get ?? set) === "function" && source.includes(String(part ?? get ?? set)));
  const base = value.prototype && getPrototypeOf(value.prototype);
  return (
    [value, value.prototype ?? {}].every((owner) =>
      Object.entries(describe(owner)).every(isWritten),
    ) &&
    (!base || /^class\b|^[^(]*\*/.test(source) || base === Object.prototype)
  );
}

/** Adds the variable `name` to `changed` if a clone of its value lacks something. `buffers` has the views of each buffer. */
function inspect(root, name, changed, buffers) {
  const seen = new Set([root]);
  for (const value of seen) {
    if (Object(value) !== value) continue;
    const isView = ArrayBuffer.isView(value);
    if (isView || util.types.isAnyArrayBuffer(value)) {
      // Small buffers of Node are parts of a pool, so only views that overlap count.
      const [memory, from] = isView ? [value.buffer, value.byteOffset] : [value, 0];
      const to = from + value.byteLength;
      if (!buffers.has(memory)) buffers.set(memory, []);
      for (const [other, view, start, end] of buffers.get(memory).slice(-100)) {
        if (view !== value && start < to && from < end) changed.add(name).add(other);
      }
      buffers.get(memory).push([name, value, from, to]);
      continue;
    }
    if (!Object.isExtensible(value) || (util.types.isRegExp(value) && value.lastIndex)) {
      changed.add(name);
    }
    const add = (item) => Object(item) === item && seen.add(item);
    if (Array.isArray(value)) {
      value.forEach(add);
    } else if (util.types.isMap(value) || util.types.isSet(value)) {
      value.forEach((item, key) => (add(key), add(item)));
    } else if (!util.types.isNativeError(value) && !util.types.isRegExp(value)) {
      for (const key of Reflect.ownKeys(value)) {
        const property = Object.getOwnPropertyDescriptor(value, key);
        const isPlain = property.writable && property.enumerable && property.configurable;
        if (!isPlain || typeof key === "symbol") changed.add(name);
        add(property.value);
      }
    }
  }
}

/** Adds a value to the state if its copy is equal to it. Objects within it lose their classes. */
function isCopied(value, name, state) {
  try {
    const copy = v8.deserialize(v8.serialize(value));
    const kind = value?.constructor;
    const needsClass = kind !== copy?.constructor && vm.runInThisContext(kind.name) === kind;
    if (needsClass) {
      // Private fields are not copied.
      for (let base = kind; base; base = getPrototypeOf(base)) {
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

function isConstant(name) {
  try {
    vm.runInThisContext(`${name} = ${name}`);
    return false;
  } catch {
    return true;
  }
}

/** Saves the variables in a file. Returns the names of what a restore loses, and of what it can change. */
function save(file) {
  const state = { values: {}, sources: {}, classes: {}, aliases: {}, constants: [] };
  const [lost, changed, buffers, functions] = [[], new Set(), new Map(), new Map()];
  const names = Object.getOwnPropertyNames(globalThis).filter((name) => !known.has(name));
  // Constants and classes are no properties. Only the inspector lists them.
  const lexical = ask("globalLexicalScopeNames", {}).names;
  for (const name of new Set([...names, ...lexical])) {
    try {
      const value = lexical.includes(name) ? vm.runInThisContext(name) : globalThis[name];
      if (functions.has(value)) {
        state.aliases[name] = functions.get(value);
      } else if (
        imported.has(value) &&
        (typeof value === "function" || !isCopied(value, name, state))
      ) {
        state.sources[name] = imported.get(value);
      } else if (typeof value === "function" && !isClosure(value)) {
        functions.set(value, name);
        state.sources[name] = String(value);
        if (!isLikeItsSource(value)) changed.add(name);
      } else if (typeof value !== "function" && isCopied(value, name, state)) {
        inspect(value, name, changed, buffers);
      } else {
        lost.push(name);
        continue;
      }
      if (lexical.includes(name) && isConstant(name)) state.constants.push(name);
    } catch (error) {
      // After a failed declaration there is no value.
      if (!(error instanceof ReferenceError)) lost.push(name);
    }
  }
  ask("releaseObjectGroup", { objectGroup });
  for (const [name, object, before] of builtIns) {
    const now = properties(object);
    const isSame = now.length === before.length && now.every((v, n) => Object.is(v, before[n]));
    if (!isSame) changed.add(name);
  }
  showSettings().forEach(
    (now, n) => now === firstSettings[n] || changed.add(Object.keys(settings)[n]),
  );
  for (const name of modules) {
    const isPlain = /^(node:)?(assert|buffer|crypto|fs|os|path|url|util|zlib)(\/|$)/.test(name);
    if (!isPlain) changed.add(`module ${name}`);
  }
  const env = Object.keys({ ...firstEnv, ...process.env }).map((name) => [name, process.env[name]]);
  state.env = env.filter(([name, value]) => value !== firstEnv[name]);
  state.imports = [...imports];
  process.umask((state.umask = process.umask(0o22)));
  state.cwd = existsSync(".") && path.relative(start, process.cwd());
  writeFileSync(file, v8.serialize(state));
  return { lost, changed: [...changed].sort() };
}

/** Changes the working directory. Returns false if it is gone. */
function changeFolder(folder) {
  try {
    process.chdir(folder);
    return true;
  } catch {
    return false;
  }
}

/** Restores the variables from a file. Returns the names of those that cannot be made again. */
async function restore(file) {
  if (!existsSync(file)) return [];
  const state = v8.deserialize(readFileSync(file));
  const { values, sources, classes, aliases = {}, constants = [] } = state;
  for (const [name, value] of state.env ?? []) {
    if (value === undefined) delete process.env[name];
    else process.env[name] = value;
  }
  if ("umask" in state) process.umask(state.umask);
  // The variables of a module that is gone fail below.
  for (const key of state.imports ?? []) {
    await globalThis.__import__(...JSON.parse(key)).catch(() => {});
  }
  Object.assign(globalThis, values);
  const fails = (make) => (name) => {
    try {
      globalThis[name] = make(name);
      return false;
    } catch {
      return delete globalThis[name];
    }
  };
  const define = fails((name) => {
    const source = sources[name] ?? aliases[name];
    // A function without a name gets that of its property.
    return vm.runInThisContext(`({ ${JSON.stringify(name)}: ${source}\n})`)[name];
  });
  let missing = Object.keys({ ...sources, ...aliases });
  // A class needs its base, which may come later.
  for (let before = Infinity; missing.length < before; missing = missing.filter(define)) {
    before = missing.length;
  }
  const adopt = fails((name) =>
    Object.setPrototypeOf(values[name], globalThis[classes[name]].prototype),
  );
  missing.push(...Object.keys(classes).filter(adopt));
  for (const name of constants.filter((name) => !missing.includes(name))) {
    passed.value = globalThis[name];
    delete globalThis[name];
    const declaration = { expression: `const ${name} = __passed__.value`, replMode: true };
    await new Promise((resolve) => session.post("Runtime.evaluate", declaration, resolve));
  }
  return state.cwd && !changeFolder(state.cwd) ? [...missing, "working directory"] : missing;
}

module.exports = { begin, changeFolder, objectGroup, passed, restore, save, session, valueOf };
