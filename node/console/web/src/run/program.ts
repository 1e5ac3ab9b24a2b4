/** The program in the editor. It survives a reload, and can be part of a link. */
import { batch, effect, signal } from "@preact/signals";

import type { Language, StoredProblem, TestCase } from "../api/client";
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
  tests: TestCase[];
  checker: CheckerName;
  /** Problem whose test cases are used in place of `tests`; empty for none. */
  problem: string;
  options: Options;
  /** True if each subtest of the unit tests counts. */
  subtests: boolean;
  /** Fields of the request that have no control, as a merge patch in JSON; empty for none. */
  further: string;
  /** True for the program of a link or a job until the user edits it. */
  isForeign: boolean;
}

const KEY = "quorun.program";
const DRAFTS_KEY = "quorun.drafts";
const OWN_KEY = "quorun.own";

const usual: Program = {
  language: "",
  files: [],
  mode: "input",
  stdin: "",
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

/** Returns the texts and flags of stored or shared data, and defaults for the other fields. */
function textsOf<T extends object>(defaults: T, stored: unknown): T {
  const given = Object(stored) as Record<string, unknown>;
  const texts = Object.entries(defaults).map(([name, usual]: [string, unknown]) => {
    const text = Object.hasOwn(given, name) ? given[name] : undefined;
    return [name, typeof text === typeof usual && typeof text !== "object" ? text : usual];
  });
  return Object.fromEntries(texts) as T;
}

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
  const { language, mode, stdin, checker, problem, subtests, further } = textsOf(usual, given);
  const tests = Array.isArray(given.tests) ? given.tests.filter(isTestCase) : [];
  return {
    language,
    files: filesOf(given.files),
    mode: modes.includes(mode) ? mode : usual.mode,
    stdin,
    tests: tests.length > 0 ? tests : usual.tests,
    checker: checkers.includes(checker) ? checker : usual.checker,
    problem,
    options: textsOf(usual.options, given.options),
    subtests,
    further,
    isForeign: given.isForeign === true,
  };
}

export const program = signal<Program>(complete(stored(KEY)));
/** The program that the user wrote, while one of a link or a job is in the editor. */
export const own = signal<Program | undefined>(ownOf(stored(OWN_KEY)));
/** Counts the times at which another program has replaced the one in the editor. */
export const opened = signal(0);
/** Files that were edited before, by their language and problem. */
const drafts = new Map(Object.entries((stored(DRAFTS_KEY) ?? {}) as Record<string, SourceFile[]>));

function ownOf(kept: unknown): Program | undefined {
  return kept ? complete(kept) : undefined;
}

let timer: ReturnType<typeof setTimeout> | undefined;
effect(() => {
  const latest = program.value;
  clearTimeout(timer);
  timer = setTimeout(() => store(KEY, latest), 300);
});
addEventListener("pagehide", () => store(KEY, program.value));

/** Returns the further fields of a program, or undefined while they are no JSON object. */
export function furtherOf({ further }: Program): JsonObject | undefined {
  const fields = parseJson(further || "{}", keepDigits);
  return isObject(fields) ? fields : undefined;
}

export function change(part: Partial<Program>): void {
  const isEdited = part.files !== undefined;
  program.value = { ...program.value, ...(isEdited && { isForeign: false }), ...part };
}

/** Replaces the program in the editor. */
function replaceProgram(part: Partial<Program>): void {
  batch(() => {
    change(part);
    opened.value += 1;
  });
}

/** Shows a program of a link or a job. What the user wrote is kept. */
export function showForeign(foreign: Program): void {
  const { isForeign, files } = program.value;
  if (!isForeign && files.some(({ content }) => content)) {
    keepOwn(program.value);
  }
  replaceProgram({ ...foreign, isForeign: true });
}

/** Shows again what the user wrote. */
export function showOwn(): void {
  replaceProgram(own.value ?? {});
  keepOwn(undefined);
}

function keepOwn(kept: Program | undefined): void {
  own.value = kept;
  store(OWN_KEY, kept ?? null);
}

/** Shows the former program in another language, the starter of the problem, or an example. */
export function chooseLanguage(language: Language, selected?: StoredProblem): void {
  const { language: former, files, problem } = program.value;
  const keyOf = (name: string): string => (selected ? `${name} ${problem}` : name);
  if (files.length > 0) {
    drafts.set(keyOf(former), files);
    store(DRAFTS_KEY, Object.fromEntries(drafts));
  }

  const starter = selected ? starterOf(selected, language) : [exampleOf(language)];
  replaceProgram({ language: language.name, files: drafts.get(keyOf(language.name)) ?? starter });
}

/** Selects a problem, and shows its starter in a language that it permits. The program is kept. */
export function beginProblem(problem: string, selected: StoredProblem | undefined): void {
  const former = program.value.language;
  const language = selected && firstLanguage(selected, former);
  if (language && hasStarter(selected, language)) {
    const files = starterOf(selected, language);
    showForeign({ ...usual, mode: "tests", problem, language: language.name, files });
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
