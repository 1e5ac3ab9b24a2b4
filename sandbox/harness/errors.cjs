"use strict";
// Part of call.cjs: shows errors with the lines of the program's own source.
const { readFileSync } = require("fs");
const { resolve } = require("path");

// The program may replace these, or use their names.
const { Buffer, Error, JSON, String, SyntaxError, process } = globalThis;
const { toString } = Error.prototype;
const MAX_SUMMARY = 1000;

/** The innermost place in the program, for each error whose stack was read. */
const origins = new WeakMap();

/** Lets stack traces name the lines of TypeScript's source. Node applies source maps only to modules. */
exports.rewriteStackTraces = (path, source, hidesHarness) => {
  const encoded = process.sourceMapsEnabled && /^\/\/# sourceMappingURL=data:application\/json;base64,(.*)/m.exec(source)?.[1];
  if (!encoded && !hidesHarness) return;
  const { SourceMap } = require("module");
  let map;

  const describe = (frame, error) => {
    const name = frame.getFileName();
    if (name !== path && !name?.endsWith(`${path}.mjs`)) return frame;
    const line = frame.getLineNumber();
    const column = frame.getColumnNumber();
    if (encoded) map ??= new SourceMap(JSON.parse(Buffer.from(encoded, "base64")));
    const { fileName = path, lineNumber = line, columnNumber = column } = map?.findOrigin(line, column) ?? {};
    const file = resolve(path, "..", fileName);
    if (!origins.has(error)) origins.set(error, { file, lineNumber, columnNumber });
    return String(frame).replace(`${name}:${line}:${column}`, `${file}:${lineNumber}:${columnNumber}`);
  };

  Error.prepareStackTrace = (error, frames) => {
    if (hidesHarness) {
      frames = frames.filter((frame) => !/^node:|__quorun__\//.test(frame.getFileName()));
      // Built-in functions that the harness has called.
      while (frames.length && !frames.at(-1).getFileName()) frames.pop();
    }
    return [toString.call(error), ...frames.map((frame) => describe(frame, error))].join("\n    at ");
  };
};

/** Only Node itself can print the place of such an error. */
exports.isSyntaxErrorOfModule = (error) => error instanceof SyntaxError && error.stack === toString.call(error);

/** Returns the class and the message of a thrown value. */
exports.summary = (error) => (error instanceof Error ? toString.call(error) : `Uncaught ${require("util").inspect(error)}`).slice(0, MAX_SUMMARY);

function quotation({ file, lineNumber, columnNumber }) {
  try {
    const line = readFileSync(file, "utf8").split(/\r?\n/)[lineNumber - 1];
    return `${file}:${lineNumber}\n${line}\n${line.slice(0, columnNumber - 1).replace(/[^\t]/g, " ")}^\n\n`;
  } catch {
    // The program has changed its source.
    return "";
  }
}

/** Returns an uncaught error in Node's format. Node would quote a line of the harness, or of compiled TypeScript. */
exports.report = (error) => {
  // Without frames, `inspect` puts an error in brackets.
  const isBare = error instanceof Error && error.stack && !origins.has(error);
  const text = isBare ? error.stack : require("util").inspect(error);
  return `${origins.has(error) ? quotation(origins.get(error)) : ""}${text}\n\nNode.js ${process.version}\n`;
};
