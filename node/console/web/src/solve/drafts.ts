/** What the user has written for a problem. */
import { Draft } from "../drafts";
import { isObject } from "../json";
import { filesOf, type SourceFile } from "../run/files";
import { store, stored } from "../storage";

/** Key of the language that was chosen last, for any problem. */
const LANGUAGE_KEY = "language";

export const preferredLanguage = (): unknown => stored(LANGUAGE_KEY);

export interface Work {
  language: string;
  /** Files by language. A language that is missing here shows its starter. */
  files: Partial<Record<string, SourceFile[]>>;
  /** The user's cases, each with one text for each field. */
  cases: string[][];
}

function read(kept: unknown): Work {
  const { language, files, cases } = isObject(kept) ? kept : ({} as Record<string, unknown>);
  const lists = Object.entries(isObject(files) ? files : {})
    .map(([name, list]) => [name, filesOf(list)] as const)
    .filter(([, list]) => list.length > 0);
  return {
    language: typeof language === "string" ? language : "",
    files: Object.fromEntries(lists),
    cases: Array.isArray(cases) ? cases.filter(Array.isArray).map((one) => one.map(String)) : [],
  };
}

export const workOn = (reference: string): Draft<Work> => Draft.of(`solve.${reference}`, read);

export function chooseLanguage(work: Draft<Work>, language: string): void {
  work.change({ language });
  store(LANGUAGE_KEY, language);
}

/** Returns the work with other files in one language, or with its starter. */
export function withFiles({ value }: Draft<Work>, language: string, files?: SourceFile[]): Work {
  return { ...value, language, files: { ...value.files, [language]: files } };
}
