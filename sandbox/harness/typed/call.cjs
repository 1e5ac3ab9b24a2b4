"use strict";
// Part of call.cjs: calls a program by a signature. `signature` and `signature::interpreted` in the crate `languages` describe
// the protocol.
const signature = require("../signature.json");

// The program may replace these, or use their names.
const { Array, ArrayBuffer, BigInt, JSON, Map, Number, Object, Promise, Set } = globalThis;
const { methods, tables } = signature;
const MAX_ITEMS = 2_000_000;

/** Ends a case. Its message is the record. */
class CaseError extends Error {}

/** Calls a function that runs code of the program. It is that of call.cjs. */
let asProgram;

function misplaced(value, place) {
  let found = `a ${typeof value}`;
  if (value === undefined || value === null) found = value;
  else if (typeof value === "object") found = Array.isArray(value) ? "an array" : "an object";
  return new CaseError(`!${found} in the place of ${place}`);
}

/** Parses a case. An integer that a number would round becomes a BigInt. */
function parse(text) {
  if (!/[[,:]-?\d{16}/.test(text)) return JSON.parse(text);
  // Before version 21, Node does not show the text of a number. So each string and long integer gets a mark of its type.
  const marked = text.replace(/"(?:[^"\\]+|\\.)*":?|[-+.\deE]+/g, (token) => {
    if (token[0] === '"') return token.endsWith(":") ? token : `"s${token.slice(1)}`;
    return /^-?\d+$/.test(token) && !Number.isSafeInteger(Number(token)) ? `"n${token}"` : token;
  });
  return JSON.parse(marked, (_key, value) => {
    if (typeof value !== "string") return value;
    return value[0] === "n" ? BigInt(value.slice(1)) : value.slice(1);
  });
}

const spellings = (nodeClass) => (nodeClass === "Node" ? ["_Node", "Node"] : [nodeClass]);

/** Returns whether a class of the program makes the nodes of a table. It may have another purpose. */
function makesNodes(Node, { links }) {
  try {
    const node = new Node(1);
    return node.val === 1 && links.every((link) => link in node);
  } catch {
    return false;
  }
}

function buildNodes(table, Node, rows) {
  const nodes = rows.map((row) => new Node(row[0]));
  const at = (index) => (index < 0 ? null : nodes[index]);
  table.links.forEach((link, n) => {
    rows.forEach((row, index) => (nodes[index][link] = table.has_list ? row[n + 1].map(at) : at(row[n + 1])));
  });
  return nodes;
}

/** Writes values, and the nodes that they reach. */
class Snapshot {
  indices = tables.map(() => new Map());
  items = 0;

  count(items) {
    this.items += items;
    if (this.items > MAX_ITEMS) throw new CaseError("!it has more than 2,000,000 items");
  }

  index(node, table) {
    if (node === undefined || node === null) return -1;
    if (typeof node !== "object" || !("val" in node)) throw misplaced(node, `a ${tables[table].class}`);
    const indices = this.indices[table];
    if (!indices.has(node)) {
      this.count(1);
      indices.set(node, indices.size);
    }
    return indices.get(node);
  }

  value(value, type) {
    if (type?.table !== undefined) return this.index(value, type.table);
    if (typeof value !== "object" || value === null) return value;
    if (Array.isArray(value) || ArrayBuffer.isView(value) || value instanceof Set) {
      this.count(value.length ?? value.size);
      return type?.item ? Array.from(value, (item) => this.value(item, type.item)) : value;
    }

    if (!type?.key) return value;
    const entries = value instanceof Map ? [...value] : Object.entries(value);
    this.count(entries.length);
    return new Map(entries.map(([key, item]) => [key, this.value(item, type.item)]));
  }

  rows(table, origins) {
    const { links, has_list } = tables[table];
    const target = (value) => (has_list ? this.value(value ?? [], { item: { table } }) : this.index(value, table));
    const rows = [];
    // The map grows during the loop.
    for (const node of this.indices[table].keys()) rows.push([origins.get(node) ?? -1, node.val, ...links.map((link) => target(node[link]))]);
    return rows;
  }
}

function member(owner, method) {
  for (const name of method.names) {
    if (typeof owner?.[name] === "function" && owner[name] !== Object.prototype[name]) return owner[name];
  }
}

function call(owner, method, values) {
  const found = member(owner, method);
  if (!found && owner && member(Object.getPrototypeOf(owner), method)) {
    throw new CaseError(`?a property of the object hides its method ${method.names[0]}; rename the property`);
  }
  if (!found) throw new CaseError(`?the program has no function ${method.names[0]}; expected \`${method.declaration}\``);
  const passed = method.passed.map((index) => values[index]);
  // Only the top level has no constructor. Its functions are called without `this`.
  return asProgram(() => found.apply(owner.constructor ? owner : undefined, passed));
}

/** The nodes and calls of one test case. */
class Case {
  constructor(defined, nodes, encode) {
    this.defined = defined;
    this.nodes = nodes;
    this.origins = nodes.map((table) => new Map(table.map((node, row) => [node, row])));
    this.encode = encode;
  }

  argument(value, type) {
    if (!type || type.is_plain || value === null) return value;
    if (type.table !== undefined) return this.nodes[type.table][value] ?? null;
    if (!type.key) return value.map((item) => this.argument(item, type.item));
    return Object.fromEntries(Object.entries(value).map(([key, item]) => [key, this.argument(item, type.item)]));
  }

  arguments(method, values) {
    return method.parameters.map((type, n) => this.argument(values[n], type));
  }

  /** Makes a call, and returns its snapshot. */
  async snapshot(owner, method, values) {
    const converted = this.arguments(method, values);
    let returned = call(owner, method, converted);
    if (returned instanceof Promise) returned = await returned;

    const snapshot = new Snapshot();
    const parts = [method.is_void ? null : snapshot.value(returned, method.returns)];
    if (method.observed !== null) parts.push(snapshot.value(converted[method.observed], method.parameters[method.observed]));
    this.origins.forEach((origins, table) => parts.push(snapshot.rows(table, origins)));
    return this.encode(parts);
  }

  /** Returns the program's top level if it has the signature's functions, or else an object of its class. */
  owner() {
    if (member(this.defined, methods[0])) return this.defined;
    const found = this.defined[signature.class] ?? this.defined.Solution;
    return found?.prototype && !methods[0].names.some((name) => Object.hasOwn(found, name)) ? asProgram(() => new found()) : found;
  }

  async snapshots(values) {
    if (signature.shape === "function") return [await this.snapshot(this.owner(), methods[0], values)];

    if (signature.shape === "round_trip") {
      const [encode, decode] = methods;
      const owner = this.owner();
      const text = await call(owner, encode, this.arguments(encode, values));
      if (typeof text !== "string") throw misplaced(text, `the string that ${encode.names[0]} returns`);
      return [await this.snapshot(owner, decode, [text])];
    }

    const Class = this.defined[signature.class];
    if (!Class?.prototype) throw new CaseError(`?the program has no class ${signature.class}; expected \`${signature.constructor.declaration}\``);
    const owner = asProgram(() => new Class(...this.arguments(signature.constructor, values)));
    const snapshots = [];
    for (const [index, ...rest] of values.at(-1)) snapshots.push(await this.snapshot(owner, methods[index], rest));
    return snapshots;
  }
}

/** Loads the program. Returns a function from a case to its record. */
module.exports = async (harness) => {
  const { load, run, encode, NotJson } = harness;
  asProgram = harness.asProgram;
  const standard = {};
  for (const [name, definition] of Object.entries(signature.definitions)) {
    standard[name] = run(`(${definition})`, "__quorun__/nodes");
    for (const spelling of spellings(name)) globalThis[spelling] = standard[name];
  }

  const functions = signature.shape === "class" ? [] : methods.flatMap((method) => method.names);
  const names = [signature.class, "Solution", ...functions, ...tables.flatMap((table) => spellings(table.class))];
  const builtIns = new Map(names.map((name) => [name, globalThis[name]]));
  require("../libraries/globals.cjs")(names);
  const evaluate = await load();

  const defined = Object.create(null);
  for (const [name, builtIn] of builtIns) {
    try {
      const value = evaluate(`typeof ${name} === "undefined" ? undefined : ${name}`);
      if (value !== builtIn) defined[name] = value;
    } catch {
      // This spelling is a keyword.
    }
  }
  const classes = tables.map((table) => {
    const own = spellings(table.class).map((name) => defined[name]);
    return own.find((Node) => Node && makesNodes(Node, table)) ?? standard[table.class];
  });

  return async (text) => {
    const values = parse(text);
    const nodes = tables.map((table, n) => buildNodes(table, classes[n], values[n]));
    try {
      return `=[${await new Case(defined, nodes, encode).snapshots(values.slice(tables.length))}]`;
    } catch (error) {
      if (error instanceof CaseError) return error.message;
      if (error instanceof NotJson) return "!" + error.message;
      throw error;
    }
  };
};
