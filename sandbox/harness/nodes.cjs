"use strict";
// Part of call.cjs: ListNode and TreeNode, as the problems of LeetCode assume them.
const { Array, RegExp } = globalThis;
const LINKS = { ListNode: ["next"], TreeNode: ["left", "right"] };

globalThis.ListNode = function ListNode(val = 0, next = null) {
  this.val = val;
  this.next = next;
};
globalThis.TreeNode = function TreeNode(val = 0, left = null, right = null) {
  this.val = val;
  this.left = left;
  this.right = right;
};

/** Builds a list from its values, or a tree from its levels, in which null is a missing child. */
function linked(values, name, Node) {
  if (!Array.isArray(values)) return values;
  const nodes = values.map((value) => (value === null ? null : new Node(value)));
  let child = 1;
  for (const node of nodes) for (const link of node ? LINKS[name] : []) node[link] = nodes[child++] ?? null;
  return nodes[0] ?? null;
}

/** Does the reverse of `linked`. */
function unlinked(root, name, NotJson) {
  if (Array.isArray(root)) return root;
  const nodes = [root];
  for (const node of nodes) {
    if (node && nodes.length > 2_000_000) throw new NotJson("its nodes form a cycle, or are too many");
    if (node) nodes.push(...LINKS[name].map((link) => node[link]));
  }
  while (nodes.length && !nodes.at(-1)) nodes.pop();
  return nodes.map((node) => (node ? node.val : null));
}

/** Converts a value whose type is a node, or a list of them. */
function converted(value, type, convert) {
  const [name] = /ListNode|TreeNode/.exec(type) ?? [];
  if (!name) return value;
  return /\[\]|Array/.test(type) && Array.isArray(value) ? value.map((item) => convert(item, name)) : convert(value, name);
}

/** Returns conversions for a function, by the types that TypeScript or its JSDoc give it in this source. */
module.exports = (source, name, evaluate, NotJson) => {
  const head = String.raw`\b${name}[\s=]*(?:async\s*)?(?:function\s*)?(?:\(([^()]*(?:\([^()]*\)[^()]*)*)\)\s*(:[^{=;]*)?|\w+\s*)(?:\{|=>)`;
  const found = new RegExp(head).exec(source);
  const before = source.slice(0, found?.index ?? 0);
  const comment = /^\/\*\*(?:(?!\*\/)[^])*\*\/[\w\s.]*$/.exec(before.slice(Math.max(0, before.lastIndexOf("/**"))))?.[0] ?? "";
  const parameters = found?.[1]?.includes(":") ? found[1].split(",").map((text) => text.split(":")[1]) : comment.match(/@param\s*\{.*?\}/g);
  const result = found?.[2] ?? /@returns?\s*\{.*?\}/.exec(comment)?.[0];
  return {
    argument: (value, n) => converted(value, parameters?.[n], (values, name) => linked(values, name, evaluate(name))),
    result: (value, n) => converted(value, n ? parameters?.[n] : result, (root, name) => unlinked(root, name, NotJson)),
  };
};
