/** Edits of a problem. Their draft has only the changed fields, each with the value that it had. */
import { api, data, type ProblemContent, type StoredProblem } from "../api/client";
import { labelOf } from "../api/errors";
import { Draft } from "../drafts";
import { isObject } from "../json";
import { refuseBlank } from "../run/saving";
import { texts } from "../texts";
import { confirmLoss } from "../ui/write";

export type Tests = NonNullable<ProblemContent["tests"]>;

export interface Edits {
  /** Lists of words stay as they are typed, as one item, until they are saved. */
  changed: ProblemContent;
  base: ProblemContent;
}

export function editsOf(name: string): Draft<Edits> {
  return Draft.of(`edit.${name}`, (kept) => {
    const isWhole = isObject(kept) && isObject(kept["changed"]) && isObject(kept["base"]);
    return isWhole ? (kept as unknown as Edits) : { changed: {}, base: {} };
  });
}

type Field = keyof ProblemContent;
const fieldsOf = (content: ProblemContent): Field[] => Object.keys(content) as Field[];

export function withChange(edits: Edits, shown: ProblemContent, part: ProblemContent): Edits {
  const before = Object.fromEntries(fieldsOf(part).map((field) => [field, shown[field] ?? null]));
  return { changed: { ...edits.changed, ...part }, base: { ...before, ...edits.base } };
}

const split = (typed: string[], pattern: RegExp): string[] =>
  typed.flatMap((text) => text.split(pattern).map((word) => word.trim())).filter(Boolean);

/** Stores the changed fields. Asks first if that deletes tests, or undoes somebody else's change. */
export async function saveEdits({ name, owner }: StoredProblem, edits: Edits): Promise<void> {
  const names = texts.problems.edit;
  const { base, changed } = edits;
  const path = { name };
  const query = { include: "content" } as const;
  const current = await data(api.GET("/v1/problems/{name}", { params: { path, query } }));
  const stored = current.content ?? {};

  refuseBlank(changed.tests, stored.tests);

  const conflicts = fieldsOf(changed).filter(
    (field) => JSON.stringify(base[field] ?? []) !== JSON.stringify(stored[field] ?? []),
  );
  const removed = countTests(stored) - countTests({ ...stored, ...changed });
  const losses = [
    conflicts.length > 0 && names.conflict(conflicts.map(labelOf)),
    removed > 0 && names.removed(removed),
  ].filter(Boolean);
  if (losses.length > 0) {
    const question = {
      title: names.saveTitle(name),
      about: losses.join(" "),
      action: conflicts.length > 0 ? names.replace : names.removeAndSave,
    };
    await confirmLoss({ ...question, owner });
  }

  const { shared_with: shared, labels, tests } = changed;
  const body = {
    ...changed,
    ...(shared && { shared_with: split(shared, /[\s,;]+/) }),
    ...(labels && { labels: split(labels, /\n/) }),
    ...(tests && { tests: tests.map(preserveLineEnds) }),
  } as never;
  const header = { "If-Match": current.etag ?? "*" };
  await data(api.PATCH("/v1/problems/{name}", { params: { path, header }, body }));
}

function countTests({ tests = [], unit_tests: unit }: ProblemContent): number {
  return tests.length + (unit?.files?.length ?? 0) + (unit?.hidden_files?.length ?? 0);
}

/** A node changes CR and a byte order mark in text, but not in base64. An edited text has no CR. */
function preserveLineEnds(test: Tests[number]): Tests[number] {
  const kept = { ...test };
  for (const field of ["stdin", "expected"] as const) {
    const text = test[field];
    if (text && /^\uFEFF|\r/.test(text)) {
      const bytes = new TextEncoder().encode(text);
      kept[`${field}_base64`] = btoa(
        Array.from(bytes, (byte) => String.fromCharCode(byte)).join(""),
      );
      kept[field] = null;
    }
  }
  return kept;
}
