/** Changes the texts, labels, tests and the environment of a problem. It sends only what was edited. */
import { useState } from "preact/hooks";

import { api, data, messageOf, type ProblemContent } from "../api/client";
import { hasTokens } from "../api/session";
import { EnvironmentField } from "../environments/EnvironmentField";
import { texts } from "../texts";
import { Button, Field, Select } from "../ui/controls";
import { Dialog } from "../ui/dialog";
import { withFiles, type Pictures } from "./pictures";

type Files = NonNullable<ProblemContent["starter"]>;
type Tests = NonNullable<ProblemContent["tests"]>;

interface EditProps {
  name: string;
  content: ProblemContent;
  onSaved: () => void;
  onClose: () => void;
}

export function EditDialog({ name, content, onSaved, onClose }: EditProps) {
  const names = texts.problems;
  // The page goes on reading the problem, and the edits refer to it as it was.
  const [base] = useState(content);
  const [draft, setDraft] = useState(content);
  const [shared, setShared] = useState(content.shared_with?.join(", ") ?? "");
  const [labels, setLabels] = useState(content.labels?.join("\n") ?? "");
  const [error, setError] = useState("");
  const [isBusy, setBusy] = useState(false);
  const change = (part: Partial<ProblemContent>): void => setDraft({ ...draft, ...part });
  const unit = draft.unit_tests;
  const save = async (): Promise<void> => {
    const edited = {
      ...draft,
      shared_with: shared.split(/[\s,;]+/).filter(Boolean),
      labels: labels
        .split("\n")
        .map((label) => label.trim())
        .filter(Boolean),
    };
    await saveEdits(name, base, edited);
    onSaved();
    onClose();
  };
  return (
    <Dialog title={names.edit.title(name)} onClose={onClose}>
      <form
        class="problem-form"
        onSubmit={(event) => {
          event.preventDefault();
          setBusy(true);
          save()
            .catch((failure) =>
              setError(failure instanceof Conflict ? failure.message : messageOf(failure)),
            )
            .finally(() => setBusy(false));
        }}
      >
        <Field label={texts.run.save.title}>
          {(attributes) => (
            <input
              {...attributes}
              value={draft.title ?? ""}
              onInput={(event) => change({ title: event.currentTarget.value })}
            />
          )}
        </Field>
        <Text label={names.edit.labels} text={labels} onChange={setLabels} />
        <Text
          label={names.statement}
          text={draft.statement ?? ""}
          onChange={(statement) => change({ statement })}
        />
        <Select
          label={names.edit.format}
          value={draft.statement_format ?? "text"}
          options={names.edit.formats}
          onChange={(format) => change({ statement_format: format })}
        />
        {(draft.statement_format ?? "text") !== "text" && (
          <PictureList
            pictures={draft.pictures ?? []}
            onChange={(pictures) => change({ pictures })}
            onError={setError}
          />
        )}
        {hasTokens.value && (
          <Field label={names.shared} hint={texts.run.save.sharedHint}>
            {(attributes) => (
              <input
                {...attributes}
                value={shared}
                onInput={(event) => setShared(event.currentTarget.value)}
              />
            )}
          </Field>
        )}
        <EnvironmentField
          value={draft.environment ?? ""}
          onChange={(environment) => change({ environment: environment.trim() || null })}
        />
        <FileTexts
          title={names.starter}
          files={draft.starter}
          onChange={(starter) => change({ starter })}
        />
        <FileTexts
          title={texts.run.unit.title}
          files={unit?.files}
          onChange={(files) => change({ unit_tests: { ...unit, files } })}
        />
        <FileTexts
          title={names.tests.hiddenFiles}
          files={unit?.hidden_files}
          onChange={(files) => change({ unit_tests: { ...unit, hidden_files: files } })}
        />
        {draft.tests && <CaseTexts tests={draft.tests} onChange={(tests) => change({ tests })} />}
        {error && (
          <p class="error" role="alert">
            {error}
          </p>
        )}
        <footer>
          <Button label={texts.cancel} onClick={onClose} />
          <Button kind="primary" type="submit" label={texts.run.save.save} disabled={isBusy} />
        </footer>
      </form>
    </Dialog>
  );
}

/** Stores the fields that differ from `base`, unless somebody else has changed one of them too. */
async function saveEdits(
  name: string,
  base: ProblemContent,
  edited: ProblemContent,
): Promise<void> {
  const differs = (other: ProblemContent, field: keyof ProblemContent): boolean =>
    JSON.stringify(base[field] ?? []) !== JSON.stringify(other[field] ?? []);
  const all = Object.keys(edited) as (keyof ProblemContent)[];
  const fields = all.filter((field) => differs(edited, field));

  const path = { name };
  const query = { include: "content" } as const;
  const current = await data(api.GET("/v1/problems/{name}", { params: { path, query } }));
  const conflicts = fields.filter((field) => differs(current.content ?? base, field));
  if (conflicts.length > 0) {
    throw new Conflict(texts.problems.edit.conflict(conflicts));
  }

  const whole = { ...edited, tests: edited.tests?.map(preserveLineEnds) };
  const body = Object.fromEntries(fields.map((field) => [field, whole[field]])) as never;
  const header = { "If-Match": current.etag ?? "*" };
  await data(api.PATCH("/v1/problems/{name}", { params: { path, header }, body }));
}

class Conflict extends Error {}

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

function Text(props: { label: string; text: string; onChange: (text: string) => void }) {
  const { label, text, onChange } = props;
  return (
    <Field label={label}>
      {(attributes) => (
        <textarea
          {...attributes}
          class="code"
          spellcheck={false}
          rows={Math.min(text.split("\n").length + 1, 10)}
          value={text}
          onInput={(event) => onChange(event.currentTarget.value)}
        />
      )}
    </Field>
  );
}

interface PictureProps {
  pictures: Pictures;
  onChange: (pictures: Pictures) => void;
  onError: (message: string) => void;
}

function PictureList({ pictures, onChange, onError }: PictureProps) {
  const names = texts.problems.edit;
  return (
    <div class="row pictures">
      <label class="button">
        {names.addPictures}
        <input
          type="file"
          class="unseen"
          accept=".png,.jpg,.jpeg,.gif,.webp,.svg"
          multiple
          onChange={({ currentTarget: input }) => {
            withFiles(pictures, [...(input.files ?? [])])
              .then(onChange)
              .catch((failure) => onError(messageOf(failure)));
            // The same file can be chosen again.
            input.value = "";
          }}
        />
      </label>
      {pictures.map((picture) => (
        <Button
          key={picture.name}
          kind="quiet"
          label={texts.run.test.remove(picture.name)}
          onClick={() => onChange(pictures.filter((own) => own !== picture))}
        />
      ))}
    </div>
  );
}

function replaced<T>(all: T[], place: number, part: Partial<T>): T[] {
  return all.map((own, n) => (n === place ? { ...own, ...part } : own));
}

interface FileProps {
  title: string;
  files: Files | undefined;
  onChange: (files: Files) => void;
}

/** Binary and stored files cannot be edited. */
function FileTexts({ title, files = [], onChange }: FileProps) {
  return files.length > 0 ? (
    <details>
      <summary>{title}</summary>
      {files.map(
        ({ name, content }, place) =>
          typeof content === "string" && (
            <Text
              key={name}
              label={name}
              text={content}
              onChange={(text) => onChange(replaced(files, place, { content: text }))}
            />
          ),
      )}
    </details>
  ) : null;
}

function CaseTexts({ tests, onChange }: { tests: Tests; onChange: (tests: Tests) => void }) {
  const names = texts.run.test;
  const last = tests.at(-1);
  const isPlain = (test: Tests[number]): boolean => !test.arguments && !test.assertion;
  const fields = (test: Tests[number]) =>
    (
      [
        ["stdin", names.input, test.stdin_base64 ?? test.stdin_sha256],
        ["expected", names.expected, test.expected_base64 ?? test.expected_sha256],
      ] as const
    ).filter(([, , other]) => !other);
  return last && isPlain(last) ? (
    <details>
      <summary>{texts.problems.tests.title}</summary>
      {tests.map((test, place) => (
        <fieldset class="fields" key={place}>
          <legend>{test.name ?? names.name(place + 1)}</legend>
          {fields(test).map(([field, label]) => (
            <Text
              key={field}
              label={label}
              text={test[field] ?? ""}
              onChange={(text) => onChange(replaced(tests, place, { [field]: text }))}
            />
          ))}
        </fieldset>
      ))}
      <Button
        icon="plus"
        label={texts.problems.edit.add}
        onClick={() =>
          onChange([...tests, { stdin: "", expected: "", hidden: true, group: last.group ?? null }])
        }
      />
    </details>
  ) : null;
}
