"use strict";
// Part of call.cjs: the libraries that LeetCode provides without an import. Each is loaded at its first use.
const { defineProperty, entries } = Object;

const CLASSES = {
  "./priority_queues.cjs": ["PriorityQueue", "MinPriorityQueue", "MaxPriorityQueue"],
  "@datastructures-js/deque": ["Deque"],
  "@datastructures-js/heap": ["Heap", "MinHeap", "MaxHeap"],
  "@datastructures-js/linked-list": ["LinkedList", "LinkedListNode", "DoublyLinkedList", "DoublyLinkedListNode"],
  "@datastructures-js/queue": ["Queue"],
  "@datastructures-js/set": ["EnhancedSet"],
  "@datastructures-js/stack": ["Stack"],
};

function defineLazily(name, load) {
  const set = (value) => defineProperty(globalThis, name, { value, writable: true });
  defineProperty(globalThis, name, { configurable: true, get: () => set(load())[name], set });
}

/** Defines the global names, except those that the program itself must define. */
module.exports = (ownNames) => {
  if (!ownNames.includes("_")) defineLazily("_", () => require("lodash"));
  for (const [library, names] of entries(CLASSES)) {
    for (const name of names) if (!ownNames.includes(name)) defineLazily(name, () => require(library)[name]);
  }
};
