/** The languages in which a problem can be solved, and the files with which a solution begins. */
import type { Language, StoredProblem } from "../api/client";
import { languages } from "../api/languages";
import { exampleOf, filesOf, type SourceFile } from "../run/files";
import { callsOf } from "./signature";

/** Returns the languages that claim the extension of a file. A dialect claims none. */
function claimants(name: string): Language[] {
  const extension = name.split(".").pop() ?? "";
  return (languages.value ?? []).filter(({ extensions }) => extensions?.includes(extension));
}

/** Returns the sources that the author has written for a language, or else the generated one. */
function sourcesOf({ content, starters }: StoredProblem, language: Language): SourceFile[] {
  const name = language.source ?? "main";
  const family = claimants(name);
  const isMain = (file: SourceFile): number => Number(/^main\./i.test(file.name));
  const written = filesOf(content?.starter)
    .filter((file) => claimants(file.name).some((claimant) => family.includes(claimant)))
    .sort((a, b) => isMain(b) - isMain(a));

  const generated = starters?.[language.name];
  return written.length === 0 && generated ? [{ name, content: generated }] : written;
}

export function hasStarter(problem: StoredProblem, language: Language): boolean {
  return sourcesOf(problem, language).length > 0;
}

/** Returns the files with which a solution begins. There is at least one. */
export function starterOf(problem: StoredProblem, language: Language): SourceFile[] {
  const sources = sourcesOf(problem, language);
  if (sources.length === 0) {
    // The example shows the frame of a whole program, which tests of functions do not need.
    const isProgram = problem.tests > 0 && !callsOf(problem.content);
    sources.push({ ...exampleOf(language), ...(!isProgram && { content: "" }) });
  }
  const data = filesOf(problem.content?.starter).filter(({ name }) => claimants(name).length === 0);
  return [...sources, ...data];
}

export function languagesOf(problem: StoredProblem): Language[] {
  const { content, starters } = problem;
  return (languages.value ?? [])
    .filter(({ name, offered }) => offered && (content?.languages?.includes(name) ?? true))
    .filter(({ name }) => !content?.signature || starters?.[name] !== undefined);
}

/** Returns the language in which to begin: one with a starter, and the preferred one if possible. */
export function firstLanguage(problem: StoredProblem, preferred: unknown): Language | undefined {
  const permitted = languagesOf(problem);
  const prepared = permitted.filter((language) => hasStarter(problem, language));
  const choices = prepared.length > 0 ? prepared : permitted;
  return choices.find(({ name }) => name === preferred) ?? choices[0];
}
