"use strict";
// The priority queues of datastructures-js. Solutions are written for its version 5 or 6, and do not say for which.
//
// A queue is one of version 6 until it is used as only version 5 allows: with the option `priority`, or with a priority as
// the second argument of `enqueue`. Version 5 then returns `{element, priority}`.
const current = require("@datastructures-js/priority-queue");

const OLD_METHODS = ["back", "clear", "dequeue", "enqueue", "front", "isEmpty", "size", "toArray"];

// A queue of plain numbers is filled alike in both versions, so its numbers must serve as the results of both.
for (const name of ["element", "priority"]) {
  Object.defineProperty(Number.prototype, name, { configurable: true, get: Number.prototype.valueOf });
}

function withBothVersions(name) {
  const oldClass = () => require("priority-queue-5")[name];

  return class extends current[name] {
    static name = name;
    #hasOrder;

    static from(entries) {
      return oldClass().from(entries);
    }

    constructor(options, values) {
      const hasOrder = typeof options === "function" || Boolean(options?.compare);
      super(hasOrder ? options : undefined, values);
      this.#hasOrder = hasOrder;
      if (options && !hasOrder) this.#becomeOld(options);
    }

    enqueue(element, priority) {
      if (arguments.length !== 2 || this.#hasOrder) return super.enqueue(element);
      this.#becomeOld();
      return this.enqueue(element, priority);
    }

    #becomeOld(options) {
      const old = new (oldClass())(options);
      while (!super.isEmpty()) old.enqueue(super.dequeue());
      for (const method of OLD_METHODS) this[method] = old[method].bind(old);
    }
  };
}

exports.MinPriorityQueue = withBothVersions("MinPriorityQueue");
exports.MaxPriorityQueue = withBothVersions("MaxPriorityQueue");
exports.PriorityQueue = class PriorityQueue extends current.PriorityQueue {
  constructor(options, values) {
    super(options?.compare ?? options, values);
  }
};
