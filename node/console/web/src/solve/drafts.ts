/** What the user has written for a problem. The browser keeps it. */
import { batch, signal } from "@preact/signals";

import { isObject } from "../json";
import { filesOf, type SourceFile } from "../run/files";
import { store, stored } from "../storage";

/** Key of the language that was chosen last, for any problem. */
const LANGUAGE_KEY = "quorun.language";

export const preferredLanguage = (): unknown => stored(LANGUAGE_KEY);

const all = new Map<string, Drafts>();

export class Drafts {
  readonly language = signal("");
  /** Files by language. A language that is missing here shows its starter. */
  readonly files = signal<Partial<Record<string, SourceFile[]>>>({});
  /** The user's cases, each with one text for each field. */
  readonly cases = signal<string[][]>([]);
  /** The draft that a starter or a submission has replaced, until the user types again. */
  readonly replaced = signal<{ language: string; files: SourceFile[] } | undefined>(undefined);
  /** Counts the replacements. */
  readonly version = signal(0);

  private readonly key: string;

  private constructor(reference: string) {
    this.key = `quorun.solve.${reference}`;
    const kept = stored(this.key);
    if (!isObject(kept)) {
      return;
    }

    const { language, files, cases } = kept;
    const lists = Object.entries(isObject(files) ? files : {})
      .map(([name, list]) => [name, filesOf(list)] as const)
      .filter(([, list]) => list.length > 0);
    this.language.value = String(language);
    this.files.value = Object.fromEntries(lists);
    if (Array.isArray(cases)) {
      this.cases.value = cases.filter(Array.isArray).map((values) => values.map(String));
    }
  }

  static of(reference: string): Drafts {
    const drafts = all.get(reference) ?? new Drafts(reference);
    all.set(reference, drafts);
    return drafts;
  }

  chooseLanguage(language: string): void {
    this.language.value = language;
    store(LANGUAGE_KEY, language);
    this.save();
  }

  edit(language: string, files: SourceFile[] | undefined): void {
    batch(() => {
      this.language.value = language;
      this.files.value = { ...this.files.value, [language]: files };
      this.replaced.value = undefined;
    });
    this.save();
  }

  /** Replaces a draft by other files or by the starter, in a way that can be undone. */
  replace(language: string, files: SourceFile[] | undefined): void {
    const earlier = this.replaced.value;
    const draft = earlier?.language === language ? earlier.files : this.files.value[language];
    batch(() => {
      this.edit(language, files);
      this.version.value += 1;
      if (draft && JSON.stringify(draft) !== JSON.stringify(files)) {
        this.replaced.value = { language, files: draft };
      }
    });
  }

  setCases(cases: string[][]): void {
    this.cases.value = cases;
    this.save();
  }

  private save(): void {
    const { language, files, cases } = this;
    store(this.key, { language: language.value, files: files.value, cases: cases.value });
  }
}
