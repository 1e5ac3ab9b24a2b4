/** Changes the texts, labels, tests and the environment of a problem. */
import { useState } from "preact/hooks";

import type { ProblemContent, StoredProblem } from "../api/client";
import { hasTokens } from "../api/session";
import { EnvironmentField } from "../environments/EnvironmentField";
import { texts } from "../texts";
import { Button, Checkbox, Field, FileButton, Select } from "../ui/controls";
import { FormDialog } from "../ui/dialog";
import { editsOf, saveEdits, withChange, type Tests } from "./edits";
import { withFiles, type Pictures } from "./pictures";

type Files = NonNullable<ProblemContent["starter"]>;
type UnitTests = NonNullable<ProblemContent["unit_tests"]>;

interface EditProps {
  problem: StoredProblem;
  onSaved: () => void;
  onClose: () => void;
}

export default function EditDialog({ problem, onSaved, onClose }: EditProps) {
  const names = texts.problems;
  const draft = editsOf(problem.name);
  // The page goes on reading the problem, and the edits refer to it as it was.
  const [opened] = useState(problem.content ?? {});
  const content = { ...opened, ...draft.value.changed };
  const change = (part: ProblemContent): void => draft.set(withChange(draft.value, opened, part));
  const drop = (field: "tests" | "unit_tests", part: ProblemContent): void => {
    // The earlier version needs the field, also if it was not edited.
    change({ [field]: content[field] });
    draft.replace(withChange(draft.value, opened, part));
  };
  const save = async (): Promise<void> => {
    await saveEdits(problem, draft.value);
    onSaved();
  };

  return (
    <FormDialog
      title={names.edit.title(problem.name)}
      action={texts.run.save.save}
      class="problem-form"
      draft={draft}
      describe={({ changed }) => changed}
      onConfirm={save}
      onClose={onClose}
    >
      <Line
        label={texts.run.save.title}
        text={content.title ?? ""}
        onChange={(title) => change({ title })}
      />
      <Text
        label={names.edit.labels}
        text={content.labels?.join("\n") ?? ""}
        onChange={(text) => change({ labels: [text] })}
      />
      <Text
        label={names.statement}
        text={content.statement ?? ""}
        onChange={(statement) => change({ statement })}
      />
      <Select
        label={names.edit.format}
        value={content.statement_format ?? "text"}
        options={names.edit.formats}
        onChange={(format) => change({ statement_format: format })}
      />
      {(content.statement_format ?? "text") !== "text" && (
        <PictureList
          pictures={content.pictures ?? []}
          onChange={(pictures) => change({ pictures })}
        />
      )}
      {hasTokens.value && (
        <Line
          label={names.shared}
          hint={texts.run.save.sharedHint}
          text={content.shared_with?.join(", ") ?? ""}
          onChange={(text) => change({ shared_with: [text] })}
        />
      )}
      <EnvironmentField
        value={content.environment ?? ""}
        onChange={(environment) => change({ environment: environment.trim() || null })}
      />
      {content.starter && content.starter.length > 0 && (
        <StarterTexts files={content.starter} onChange={(starter) => change({ starter })} />
      )}
      {content.unit_tests && (
        <UnitTexts
          unit={content.unit_tests}
          onChange={(unit) => change({ unit_tests: unit })}
          onRemove={(unit) => drop("unit_tests", { unit_tests: unit })}
        />
      )}
      {content.tests && content.tests.length > 0 && (
        <CaseTexts
          tests={content.tests}
          onChange={(tests) => change({ tests })}
          onRemove={(tests) => drop("tests", { tests })}
        />
      )}
    </FormDialog>
  );
}

interface TextProps {
  label: string;
  hint?: string;
  text: string;
  onChange: (text: string) => void;
}

function Line({ text, onChange, ...field }: TextProps) {
  return (
    <Field {...field}>
      {(attributes) => (
        <input
          {...attributes}
          value={text}
          onInput={(event) => onChange(event.currentTarget.value)}
        />
      )}
    </Field>
  );
}

function Text({ label, text, onChange }: TextProps) {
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

function PictureList(props: { pictures: Pictures; onChange: (pictures: Pictures) => void }) {
  const { pictures, onChange } = props;
  return (
    <div class="row pictures">
      <FileButton
        label={texts.problems.edit.addPictures}
        accept=".png,.jpg,.jpeg,.gif,.webp,.svg"
        multiple
        onChoose={async (chosen) => onChange(await withFiles(pictures, chosen))}
      />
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

/** Binary and stored files cannot be edited. */
function StarterTexts({ files, onChange }: { files: Files; onChange: (files: Files) => void }) {
  return (
    <details>
      <summary>{texts.problems.starter}</summary>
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
  );
}

interface TestHeadProps {
  name: string;
  isHidden: boolean;
  /** False for the last test of a problem. */
  mayRemove: boolean;
  onHide: (isHidden: boolean) => void;
  onRemove: () => void;
}

function TestHead({ name, isHidden, mayRemove, onHide, onRemove }: TestHeadProps) {
  return (
    <>
      <legend>{name}</legend>
      <div class="row test-head">
        <Checkbox label={texts.results.hidden} isChecked={isHidden} onChange={onHide} />
        {mayRemove && (
          <Button
            kind="quiet"
            icon="close"
            label={texts.run.test.remove(name)}
            short
            onClick={onRemove}
          />
        )}
      </div>
    </>
  );
}

interface UnitProps {
  unit: UnitTests;
  onChange: (unit: UnitTests) => void;
  onRemove: (unit: UnitTests) => void;
}

function UnitTexts({ unit, onChange, onRemove }: UnitProps) {
  const all = [
    ...(unit.files ?? []).map((file) => ({ file, isHidden: false })),
    ...(unit.hidden_files ?? []).map((file) => ({ file, isHidden: true })),
  ];
  const unitOf = (files: typeof all): UnitTests => ({
    ...unit,
    files: files.flatMap(({ file, isHidden }) => (isHidden ? [] : file)),
    hidden_files: files.flatMap(({ file, isHidden }) => (isHidden ? file : [])),
  });
  return (
    <details>
      <summary>{texts.run.unit.title}</summary>
      {all.map(({ file, isHidden }, place) => (
        <fieldset key={file.name}>
          <TestHead
            name={file.name}
            isHidden={isHidden}
            mayRemove={all.length > 1}
            onHide={(is) => onChange(unitOf(replaced(all, place, { isHidden: is })))}
            onRemove={() => onRemove(unitOf(all.toSpliced(place, 1)))}
          />
          {typeof file.content === "string" && (
            <Text
              label={texts.problems.tests.content}
              text={file.content}
              onChange={(content) =>
                onChange(unitOf(replaced(all, place, { file: { ...file, content } })))
              }
            />
          )}
        </fieldset>
      ))}
    </details>
  );
}

interface CaseProps {
  tests: Tests;
  onChange: (tests: Tests) => void;
  onRemove: (tests: Tests) => void;
}

function CaseTexts({ tests, onChange, onRemove }: CaseProps) {
  const names = texts.run.test;
  const isPlain = tests.every((test) => !test.arguments && !test.assertion);
  const fields = (test: Tests[number]) =>
    (
      [
        ["stdin", names.input, test.stdin_base64 ?? test.stdin_sha256],
        ["expected", names.expected, test.expected_base64 ?? test.expected_sha256],
      ] as const
    ).filter(([, , other]) => isPlain && !other);
  const added = { stdin: "", expected: "", hidden: true, group: tests.at(-1)?.group ?? null };
  return (
    <details>
      <summary>{texts.problems.tests.title}</summary>
      {tests.map((test, place) => (
        <fieldset class="fields" key={place}>
          <TestHead
            name={test.name ?? names.name(place + 1)}
            isHidden={test.hidden ?? false}
            mayRemove={tests.length > 1}
            onHide={(hidden) => onChange(replaced(tests, place, { hidden }))}
            onRemove={() => onRemove(tests.toSpliced(place, 1))}
          />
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
      {isPlain && (
        <Button
          icon="plus"
          label={texts.problems.edit.add}
          onClick={() => onChange([...tests, added])}
        />
      )}
    </details>
  );
}
