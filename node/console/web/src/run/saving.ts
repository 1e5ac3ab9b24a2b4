/** Rules for saving the editor's tests as a problem: nothing is shown or dropped unasked. */
import type { ProblemContent } from "../api/client";
import { UserError } from "../api/errors";
import { isUnset, type JsonObject } from "../json";
import { texts } from "../texts";
import { withRole } from "./files";
import { furtherOf, type Program } from "./program";

/** Returns the names of the unit tests that a stored problem hides. */
export function hiddenBefore(stored?: ProblemContent | null): Set<string> {
  return new Set(stored?.unit_tests?.hidden_files?.map(({ name }) => name));
}

/** Hides all test cases, and the unit tests that the stored problem hides. */
export function keepHidden(
  content: ProblemContent,
  stored?: ProblemContent | null,
): ProblemContent {
  const { tests, unit_tests: unit } = content;
  if (!unit) {
    return {
      ...content,
      ...(tests && { tests: tests.map((test) => ({ ...test, hidden: true })) }),
    };
  }

  const hidden = hiddenBefore(stored);
  const { files = [], hidden_files: marked = [] } = unit;
  return {
    ...content,
    unit_tests: {
      ...unit,
      files: files.filter(({ name }) => !hidden.has(name)),
      hidden_files: [...marked, ...files.filter(({ name }) => hidden.has(name))],
    },
  };
}

/** Returns the program as the solution if the problem needs one, which hidden unit tests do. */
export function solutionOf(
  { language, files }: Program,
  content: ProblemContent,
): Pick<ProblemContent, "solution"> {
  const needsOne = Boolean(content.unit_tests?.hidden_files?.length);
  return needsOne ? { solution: { language, files: withRole(files, "") } } : {};
}

/** Returns whether the editor's default would replace a checker that somebody has chosen. */
export function wouldResetChecker(source: Program, stored?: ProblemContent | null): boolean {
  const chosen = typeof stored?.checker === "string" ? stored.checker : stored?.checker?.type;
  const isDefault = source.checker === "lines" && !furtherOf(source)?.["checker"];
  return source.mode !== "unit" && isDefault && (chosen ?? "lines") !== "lines";
}

/** Returns the merge patch that replaces the tests of a stored problem, and keeps the rest. */
export function replacementOf(content: ProblemContent, keepsChecker: boolean): JsonObject {
  // An empty field of the editor is null, which would remove the stored value.
  const given = (fields: object = {}): JsonObject =>
    Object.fromEntries(Object.entries(fields).filter(([, value]) => value !== null));
  const patch: JsonObject = { ...content, limits: given(content.limits) };

  if (content.unit_tests) {
    return { ...patch, unit_tests: given(content.unit_tests), tests: null, checker: null };
  }
  if (keepsChecker) {
    delete patch["checker"];
  }
  return { ...patch, unit_tests: null };
}

type Tests = NonNullable<ProblemContent["tests"]>;

function isBlank(test: Tests[number]): boolean {
  const content = Object.entries(test).filter(([field]) =>
    /^(stdin|expected|arg|assert|files)/.test(field),
  );
  return content.every(([, value]) => value === "" || isUnset(value));
}

/** Refuses a new test without any content, which would fail each program that prints its answer. */
export function refuseBlank(tests: Tests = [], stored: Tests = []): void {
  if (tests.filter(isBlank).length > stored.filter(isBlank).length) {
    throw new UserError(texts.problems.edit.blank(tests.findLastIndex(isBlank) + 1));
  }
}
