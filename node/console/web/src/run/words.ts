import { UserError } from "../api/errors";
import { texts } from "../texts";

/** Splits a line into words as a shell does, with quotation marks and backslashes. */
export function splitWords(line: string): string[] {
  const words = [];
  const pattern = /(?:[^\s'"\\]+|\\[\s\S]|'[^']*'|"(?:[^"\\]|\\[\s\S])*")+/g;
  const rest = line.replace(pattern, "").trim();
  if (rest) {
    throw new UserError(texts.run.options.quote);
  }
  for (const [word] of line.matchAll(pattern)) {
    const parts = word.matchAll(/'([^']*)'|"((?:[^"\\]|\\[\s\S])*)"|\\([\s\S])|([^\s'"\\]+)/g);
    let text = "";
    for (const [, single, double, escaped, plain] of parts) {
      text += single ?? double?.replace(/\\([\s\S])/g, "$1") ?? escaped ?? plain ?? "";
    }
    words.push(text);
  }
  return words;
}

/** Splits a line into words, and each into the two groups of a pattern, or fails with `help`. */
export function splitPairs(line: string, pattern: RegExp, help: string): [string, string][] {
  return splitWords(line).map((word) => {
    const [, name, value = ""] = pattern.exec(word) ?? [];
    if (!name) {
      throw new UserError(`${word}: ${help}`);
    }
    return [name, value];
  });
}

/** Returns an argument as it is written in a shell. */
export function quoted(word: string): string {
  return /^[^\s'"\\]+$/.test(word) ? word : `'${word.replaceAll("'", `'\\''`)}'`;
}
