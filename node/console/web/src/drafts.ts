/**
 * The store of everything that a person types into an editor or a dialog.
 *
 * A draft has the following invariants:
 * - It is stored at each edit and at no other time, so an idle tab overwrites nothing.
 * - Typed text that anything but an edit replaces becomes an earlier version.
 * - A tab follows the edits of another tab as long as these continue its own text. Otherwise each
 *   keeps its own text, and the one that is overwritten in the storage becomes an earlier version.
 */
import { batch, signal, type Signal } from "@preact/signals";

import { isObject, parseJson } from "./json";
import { makeRoom, sharedText, store, stored, storeInTab, tabText } from "./storage";

/** Beginning of the keys of earlier versions. */
const EARLIER = "earlier.";
/** Number of earlier versions that a draft keeps. */
const VERSIONS = 30;

export interface Version {
  /** Time at which it was replaced. */
  at: string;
  json: string;
}

const all = new Map<string, Draft<unknown>>();

export class Draft<T> {
  /** Counts the times at which something else than an edit in this tab has changed the value. */
  readonly replacements = signal(0);
  /** True from a replacement until the next edit. */
  readonly isReplaced: Signal<boolean>;

  private readonly key: string;
  private readonly read: (kept: unknown) => T;
  private readonly current: Signal<T>;
  /** The value as it is stored, or null while nothing is typed. */
  private json: string | null;

  private constructor(key: string, read: (kept: unknown) => T) {
    this.key = key;
    this.read = read;
    const shared = sharedText(key);
    this.json = tabText(key) ?? shared.peek();
    this.current = signal(read(parseJson(this.json ?? "")));
    this.isReplaced = signal(tabText(`replaced.${key}`) !== null);

    let former = shared.peek();
    shared.subscribe((json) => {
      if (json !== former && json !== this.json) {
        this.receive(former, json);
      }
      former = json;
    });
  }

  /** Returns the draft of a key. `read` gets undefined for an empty one, and can get damaged data. */
  static of<T>(key: string, read: (kept: unknown) => T): Draft<T> {
    const draft = all.get(key) ?? new Draft<unknown>(key, read);
    all.set(key, draft);
    return draft as Draft<T>;
  }

  get value(): T {
    return this.current.value;
  }

  get isEmpty(): boolean {
    return JSON.stringify(this.value) === JSON.stringify(this.read(undefined));
  }

  /** Earlier versions, the latest first. */
  get earlier(): Version[] {
    const kept = stored(EARLIER + this.key);
    const isVersion = (one: unknown): one is Version =>
      isObject(one) && typeof one["json"] === "string" && Date.parse(String(one["at"])) > 0;
    return Array.isArray(kept) ? kept.filter(isVersion) : [];
  }

  contentOf({ json }: Version): T {
    return this.read(parseJson(json));
  }

  /** Stores an edit. */
  set(value: T): void {
    this.save(value, false);
  }

  /** Stores an edit of some fields. */
  change(part: Partial<T>): void {
    this.set({ ...this.value, ...part });
  }

  /** Shows another value, or with none the empty one. What was typed can be restored. */
  replace(value?: T): void {
    batch(() => {
      const isTyped = !this.isEmpty && !this.isReplaced.value;
      const isLost = isTyped && JSON.stringify(value) !== this.json;
      if (isLost) {
        this.remember();
      }
      this.save(value, isLost || this.isReplaced.value);
      this.replacements.value += 1;
    });
  }

  restore(version: Version): void {
    batch(() => {
      this.replace(this.contentOf(version));
      this.setReplaced(false);
      const others = this.earlier.filter(({ json }) => json !== version.json);
      store(EARLIER + this.key, others.length > 0 ? others : undefined);
    });
  }

  /** Empties the draft, after the cluster has taken its text. */
  clear(): void {
    this.save(undefined, false);
  }

  /** Makes the value an earlier version, before an edit that takes a part of it off the page. */
  remember(): void {
    this.keep(JSON.stringify(this.value));
  }

  private keep(json: string): void {
    const others = this.earlier.filter((version) => version.json !== json);
    const versions = [{ at: new Date().toISOString(), json }, ...others];
    store(EARLIER + this.key, versions.slice(0, VERSIONS));
  }

  private save(value: T | undefined, isReplaced: boolean): void {
    batch(() => {
      const overwritten = sharedText(this.key).peek();
      if (overwritten !== null && overwritten !== this.json) {
        this.keep(overwritten);
      }

      this.json = JSON.stringify(value) ?? null;
      this.current.value = value ?? this.read(undefined);
      this.setReplaced(isReplaced);
      storeInTab(this.key, this.json);
      store(this.key, value);
    });
  }

  private setReplaced(isReplaced: boolean): void {
    this.isReplaced.value = isReplaced;
    storeInTab(`replaced.${this.key}`, isReplaced ? "true" : null);
  }

  /** Handles a write of another tab. */
  private receive(former: string | null, json: string | null): void {
    const isEdit = former === this.json && this.earlier[0]?.json !== former;
    if (isEdit) {
      this.json = json;
      this.current.value = this.read(parseJson(json ?? ""));
      this.setReplaced(false);
      this.replacements.value += 1;
    }
    storeInTab(this.key, this.json);
  }
}

/** Returns the texts and flags of stored or shared data, and defaults for the other fields. */
export function textsOf<T extends object>(defaults: T, kept: unknown): T {
  const given = Object(kept) as Record<string, unknown>;
  const texts = Object.entries(defaults).map(([name, usual]: [string, unknown]) => {
    const text = Object.hasOwn(given, name) ? given[name] : undefined;
    return [name, typeof text === typeof usual && typeof text !== "object" ? text : usual];
  });
  return Object.fromEntries(texts) as T;
}

/** Returns the draft of a form whose fields are texts and flags. */
export function formDraft<T extends object>(key: string, defaults: T): Draft<T> {
  return Draft.of(key, (kept) => textsOf(defaults, kept));
}

/** Returns the attributes that connect a control to a text of a draft. */
export function bind<F extends string, T extends Record<F, string>>(draft: Draft<T>, field: F) {
  return {
    value: draft.value[field],
    onInput: ({ currentTarget }: { currentTarget: { value: string } }) =>
      draft.set({ ...draft.value, [field]: currentTarget.value }),
  };
}

export function removeEarlierVersions(): void {
  makeRoom(EARLIER);
}
