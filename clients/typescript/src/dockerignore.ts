/** The patterns of a `.dockerignore`, with the meaning that Docker gives them. */

const TOKEN = /\*\*\/?|\\.|\[\^?(?:\\.|[^\]\\])+\]|./gsu;
const WILDCARD = /[*?[\]\\]/;

function literal(text: string): string {
  return Array.from(text, (sign) => `\\u{${sign.codePointAt(0)?.toString(16)}}`).join("");
}

function translate(token: string, isLast: boolean): string {
  if (token.startsWith("**")) {
    return isLast ? ".*" : "(?:.*/)?";
  }
  if (token === "[" || token === "\\") {
    throw new SyntaxError(`nothing completes ${token}`);
  }
  if (token.startsWith("[")) {
    const negation = token[1] === "^" ? "^" : "";
    const members = token
      .slice(1 + negation.length, -1)
      .replace(/\\?(.)/gsu, (member, sign: string) => (member === "-" ? member : literal(sign)));
    return `[${negation}${members}]`;
  }
  return { "*": "[^/]*", "?": "[^/]" }[token] ?? literal(token.replace(/^\\/, ""));
}

function compile(glob: string): RegExp {
  if (!glob) {
    throw new SyntaxError("it is empty");
  }
  // Only here can `**` end within a name, as in `**.log`.
  const isSuffix = /^\*\*[^/]/.test(glob) && !WILDCARD.test(glob.slice(2));
  const source = isSuffix
    ? `.*${literal(glob.slice(2))}`
    : glob.replace(TOKEN, (token, at: number) =>
        translate(token, at + token.length === glob.length),
      );
  return new RegExp(`^${source}$`, "su");
}

/** Resolves `.` and `..`, and removes slashes that separate nothing. */
function clean(glob: string): string {
  const parts: string[] = [];
  for (const part of glob.split("/")) {
    if (part === ".." && (parts.at(-1) ?? "..") !== "..") {
      parts.pop();
    } else if (part !== "" && part !== "." && !(part === ".." && glob.startsWith("/"))) {
      parts.push(part);
    }
  }
  return parts.join("/") || (glob && ".");
}

/** The last pattern that matches a path, or has matched a directory above it, decides. */
export class Patterns {
  private readonly patterns: { glob: string; expression: RegExp; isException: boolean }[] = [];

  constructor(text: string, file: string) {
    const lines = text.replace(/^\ufeff/, "").split("\n");
    for (const [index, line] of lines.entries()) {
      if (line.startsWith("#") || !line.trim()) {
        continue;
      }
      const isException = line.trim().startsWith("!");
      const glob = clean(line.trim().replace(/^!\s*/, ""));
      try {
        this.patterns.push({ glob, expression: compile(glob), isException });
      } catch (cause) {
        const message = `${file}, line ${index + 1}: "${line.trim()}" is not a valid pattern`;
        throw new RangeError(message, { cause });
      }
    }
  }

  /** Takes the patterns that have matched the path's directory, and also returns those of the path. */
  excludes(path: string, above: ReadonlySet<number>): [boolean, ReadonlySet<number>] {
    let isExcluded = false;
    const matched = new Set(above);
    for (const [index, { expression, isException }] of this.patterns.entries()) {
      if (above.has(index) || (isException === isExcluded && expression.test(path))) {
        matched.add(index);
        isExcluded = !isException;
      }
    }
    return [isExcluded, matched];
  }

  /** Returns whether an exception can match something in an excluded directory. */
  mayKeepWithin(folder: string): boolean {
    return this.patterns.some(
      ({ glob, isException }) =>
        isException && (WILDCARD.test(glob) || glob.startsWith(`${folder}/`)),
    );
  }
}
