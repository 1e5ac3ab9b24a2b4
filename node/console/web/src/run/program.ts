/** The program in the editor. It survives a reload, and can be part of a link. */
import type { Language, StoredProblem, TestCase } from "../api/client";
import { languages } from "../api/languages";
import { Draft, textsOf } from "../drafts";
import { isObject, keepDigits, parseJson, type JsonObject } from "../json";
import { firstLanguage, hasStarter, starterOf } from "../problems/starters";
import { store, stored } from "../storage";
import { exampleOf, filesOf, type SourceFile } from "./files";

const modes = ["input", "terminal", "tests", "unit"] as const;
export type Mode = (typeof modes)[number];
const checkers = ["lines", "tokens", "exact", "floats", "contains", "substring", "regex"] as const;
export type CheckerName = (typeof checkers)[number];

/** Texts of the option fields. An empty one stands for the default. */
export interface Options {
  args: string;
  compileArgs: string;
  cpu: string;
  wall: string;
  memory: string;
  output: string;
  outputs: string;
  env: string;
  environment: string;
  framework: string;
  weights: string;
}

export interface Program {
  language: string;
  /** The first file is run. */
  files: SourceFile[];
  mode: Mode;
  stdin: string;
  /** Hash of the stored file that is used in place of `stdin`; empty for none. */
  stdinFile: string;
  tests: TestCase[];
  checker: CheckerName;
  /** Problem whose test cases are used in place of `tests`; empty for none. */
  problem: string;
  options: Options;
  /** True if each subtest of the unit tests counts. */
  subtests: boolean;
  /** Fields of the request that have no control, as a merge patch in JSON; empty for none. */
  further: string;
  /** True for the program of a link or a job, which is not the draft of its language. */
  isForeign: boolean;
}

/** Key of the files that were edited before, by their language and problem. */
const LANGUAGES_KEY = "drafts";

const usual: Program = {
  language: "",
  files: [],
  mode: "input",
  stdin: "",
  stdinFile: "",
  tests: [{ stdin: "", expected: "" }],
  checker: "lines",
  problem: "",
  options: {
    args: "",
    compileArgs: "",
    cpu: "",
    wall: "",
    memory: "",
    output: "",
    outputs: "*",
    env: "",
    environment: "",
    framework: "",
    weights: "",
  },
  subtests: false,
  further: "",
  isForeign: false,
};

/** Returns whether the page can show a test case. The node checks its other fields. */
function isTestCase(test: unknown): test is TestCase {
  return (
    isObject(test) &&
    ["name", "stdin", "expected"].every((field) => typeof (test[field] ?? "") === "string")
  );
}

/** Returns a program from stored or shared data, which can be damaged. */
export function complete(stored: unknown): Program {
  const given = Object(stored) as Partial<Record<keyof Program, unknown>>;
  const fields = textsOf(usual, given);
  const { mode, checker } = fields;
  const tests = Array.isArray(given.tests) ? given.tests.filter(isTestCase) : [];
  return {
    ...fields,
    files: filesOf(given.files),
    mode: modes.includes(mode) ? mode : usual.mode,
    tests: tests.length > 0 ? tests : usual.tests,
    checker: checkers.includes(checker) ? checker : usual.checker,
    options: textsOf(usual.options, given.options),
  };
}

export const program = Draft.of("program", complete);

/** Returns the further fields of a program, or undefined while they are no JSON object. */
export function furtherOf({ further }: Program): JsonObject | undefined {
  const fields = parseJson(further || "{}", keepDigits);
  return isObject(fields) ? fields : undefined;
}

export function change(part: Partial<Program>): void {
  program.change(part);
}

function filesByLanguage(): JsonObject {
  const kept = stored(LANGUAGES_KEY);
  return isObject(kept) ? kept : {};
}

/** Keeps the user's files for the next time that their language is chosen. */
function keepFiles(key: string): void {
  const { files, isForeign } = program.value;
  if (files.length > 0 && !isForeign) {
    store(LANGUAGES_KEY, { ...filesByLanguage(), [key]: files });
  }
}

/** Shows a program of a link or a job. What the user wrote can be restored. */
export function showForeign(foreign: Program, isForeign = true): void {
  const { language, mode, problem } = program.value;
  keepFiles(mode === "tests" && problem ? `${language} ${problem}` : language);
  program.replace({ ...foreign, isForeign });
}

/** Shows the former program in another language, the starter of the problem, or an example. */
export function chooseLanguage(language: Language, selected?: StoredProblem): void {
  const { language: former, problem, isForeign } = program.value;
  const keyOf = (name: string): string => (selected ? `${name} ${problem}` : name);
  keepFiles(keyOf(former));

  const kept = filesOf(filesByLanguage()[keyOf(language.name)]);
  const starter = selected ? starterOf(selected, language) : [exampleOf(language)];
  const files = kept.length > 0 ? kept : starter;
  const chosen = { ...program.value, language: language.name, files, isForeign: false };
  if (isForeign) {
    program.replace(chosen);
  } else {
    // A restored version can overwrite the files that are kept for this language.
    const example = languages.value?.find(({ name }) => name === former)?.example;
    if (program.value.files.some(({ content }) => content !== example)) {
      program.remember();
    }
    program.set(chosen);
    program.replacements.value += 1;
  }
}

/** Selects a problem, and shows its starter in a language that it permits. The program is kept. */
export function beginProblem(problem: string, selected: StoredProblem | undefined): void {
  const former = program.value.language;
  const language = selected && firstLanguage(selected, former);
  if (language && hasStarter(selected, language)) {
    const files = starterOf(selected, language);
    // The files of each problem are kept apart from the user's own.
    showForeign({ ...usual, mode: "tests", problem, language: language.name, files }, false);
    return;
  }

  if (language && language.name !== former) {
    chooseLanguage(language);
  }
  change({ problem, further: "" });
}

/** Returns the program as part of a link. It is compressed, and never sent to a server. */
export async function pack(shared: Program): Promise<string> {
  const json = new Blob([JSON.stringify(shared)]).stream();
  const stream = json.pipeThrough(new CompressionStream("deflate-raw"));
  const bytes = new Uint8Array(await new Response(stream).arrayBuffer());
  const text = Array.from(bytes, (byte) => String.fromCharCode(byte)).join("");
  return btoa(text).replaceAll("+", "-").replaceAll("/", "_").replaceAll("=", "");
}

/** Returns the program of a link. */
export async function unpack(text: string): Promise<Program> {
  const binary = atob(text.replaceAll("-", "+").replaceAll("_", "/"));
  const bytes = Uint8Array.from(binary, (character) => character.charCodeAt(0));
  const stream = new Blob([bytes]).stream().pipeThrough(new DecompressionStream("deflate-raw"));
  return complete(await new Response(stream).json());
}
