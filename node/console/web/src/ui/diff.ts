/** Differences between the lines of two texts. */

export interface Row {
  expected: string | undefined;
  printed: string | undefined;
}

/** Equal lines that are shown before and after a difference. */
const CONTEXT = 3;
/** Relative difference up to which numbers may be equal for a checker. */
const TOLERANCE = 1e-4;
/** Largest number of line pairs that are compared. Beyond it, lines are compared by their place. */
const MOST = 1_000_000;

function linesOf(text: string): string[] {
  const lines = text.split("\n").map((line) => line.trimEnd());
  while (lines.at(-1) === "") {
    lines.pop();
  }
  return lines;
}

/**
 * Replaces long runs of equal rows by their number, so that the differences can be seen. Without a
 * difference, all rows stay.
 */
export function fold(rows: Row[]): (Row | number)[] {
  const isDifferent = ({ expected, printed }: Row): boolean => expected !== printed;
  const different = rows.flatMap((row, place) => (isDifferent(row) ? [place] : []));
  if (different.length === 0) {
    return rows;
  }
  const folded: (Row | number)[] = [];
  let next = 0;
  for (const place of [...different, Infinity]) {
    const from = next === 0 ? 0 : next + CONTEXT;
    const to = Math.min(place - CONTEXT, rows.length);
    // One row takes as much room as its number.
    if (to - from > 1) {
      folded.push(...rows.slice(next, from), to - from, ...rows.slice(to, place + 1));
    } else {
      folded.push(...rows.slice(next, place + 1));
    }
    next = place + 1;
  }
  return folded;
}

/**
 * Puts the lines of two texts side by side. Blanks at the end of lines and empty lines at the end of
 * the text are ignored. Equal lines share a row.
 */
export function diff(expected: string, printed: string): Row[] {
  const left = linesOf(expected);
  const right = linesOf(printed);
  let start = 0;
  while (start < left.length && start < right.length && left[start] === right[start]) {
    start += 1;
  }
  const rows: Row[] = left.slice(0, start).map((line) => ({ expected: line, printed: line }));
  return [...rows, ...compare(left.slice(start), right.slice(start))];
}

/** Returns whether a row differs in more than blanks and the last digits of numbers. */
function differsPlainly({ expected = "", printed = "" }: Row): boolean {
  const left = expected.trim().split(/\s+/);
  const right = printed.trim().split(/\s+/);
  const isNear = (one: string, other = ""): boolean =>
    one === other ||
    (/[.e]/i.test(one + other) &&
      Math.abs(Number(one) - Number(other)) <= TOLERANCE * Math.max(1, Math.abs(Number(one))));
  return left.length !== right.length || !left.every((word, place) => isNear(word, right[place]));
}

/**
 * Returns the rows that explain a wrong answer. A submitter does not know the checker, so
 * differences that one could tolerate count only if there are no others.
 */
export function culprits(rows: Row[]): Set<Row> {
  const different = rows.filter(({ expected, printed }) => expected !== printed);
  const plain = different.filter(differsPlainly);
  return new Set(plain.length > 0 ? plain : different);
}

/** Compares a text of which only the beginning is known. */
export function diffOfBeginning(expected: string, printed: string): Row[] {
  // The last line can be cut anywhere.
  const known = printed.split("\n").slice(0, -1);
  return diff(expected.split("\n").slice(0, known.length).join("\n"), known.join("\n"));
}

function compare(left: string[], right: string[]): Row[] {
  if (left.length * right.length > MOST) {
    return pair(left, right);
  }
  // Length of the longest common subsequence of the rests that begin at each pair of lines.
  const width = right.length + 1;
  const common = new Uint32Array((left.length + 1) * width);
  const at = (i: number, j: number): number => common[i * width + j] ?? 0;
  for (let i = left.length - 1; i >= 0; i -= 1) {
    for (let j = right.length - 1; j >= 0; j -= 1) {
      common[i * width + j] =
        left[i] === right[j] ? at(i + 1, j + 1) + 1 : Math.max(at(i + 1, j), at(i, j + 1));
    }
  }
  const rows: Row[] = [];
  let [i, j] = [0, 0];
  let [fromLeft, fromRight] = [0, 0];
  while (i < left.length && j < right.length) {
    if (left[i] === right[j]) {
      rows.push(...pair(left.slice(fromLeft, i), right.slice(fromRight, j)));
      rows.push({ expected: left[i], printed: right[j] });
      i += 1;
      j += 1;
      [fromLeft, fromRight] = [i, j];
    } else if (at(i + 1, j) >= at(i, j + 1)) {
      i += 1;
    } else {
      j += 1;
    }
  }
  return [...rows, ...pair(left.slice(fromLeft), right.slice(fromRight))];
}

/** Puts different lines beside each other. */
function pair(left: string[], right: string[]): Row[] {
  const length = Math.max(left.length, right.length);
  return Array.from({ length }, (_, n) => ({ expected: left[n], printed: right[n] }));
}
