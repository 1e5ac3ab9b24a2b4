/** The examples of a problem, and the user's own cases. */
import { useState } from "preact/hooks";

import type { StoredProblem, TestCase } from "../api/client";
import type { Draft } from "../drafts";
import { callsOf, fieldsOf, splitInput, type Calls, type Parameter } from "../problems/signature";
import { texts } from "../texts";
import { Button, Field } from "../ui/controls";
import { Value } from "../ui/values";
import { examplesOf } from "./attempt";
import type { Work } from "./drafts";

export function Cases({ problem, work }: { problem: StoredProblem; work: Draft<Work> }) {
  const [chosen, choose] = useState(0);
  if (problem.tests === 0) {
    return <p class="note">{texts.run.unit.judged}</p>;
  }

  const names = texts.solve;
  const calls = callsOf(problem.content);
  const examples = examplesOf(problem);
  const cases = work.value.cases;
  const titles = [
    ...examples.map(({ name }, place) => name ?? names.example(place + 1)),
    ...cases.map((_, place) => names.ownCase(place + 1)),
  ];
  const selected = Math.min(chosen, titles.length - 1);
  const example = examples[selected];
  const ownPlace = selected - examples.length;
  const own = cases[ownPlace];

  // A copy shows the notation.
  const add = (): void => {
    work.change({ cases: [...cases, own ?? splitInput(calls, example?.stdin ?? "")] });
    choose(titles.length);
  };
  return (
    <div class="case-editor">
      <div class="case-bar">
        <div class="case-list">
          {titles.map((title, place) => (
            <button
              key={place}
              type="button"
              class="button quiet"
              aria-current={place === selected}
              onClick={() => choose(place)}
            >
              {title}
            </button>
          ))}
        </div>
        {own && (
          <Button
            kind="quiet"
            icon="close"
            label={texts.run.test.remove(names.ownCase(ownPlace + 1))}
            short
            onClick={() => work.replace({ ...work.value, cases: cases.toSpliced(ownPlace, 1) })}
          />
        )}
        <Button icon="plus" label={names.addCase} onClick={add} />
      </div>
      {example && <Example test={example} calls={calls} />}
      {own && (
        <OwnCase
          fields={fieldsOf(calls)}
          values={own}
          onChange={(values) => work.change({ cases: cases.with(ownPlace, values) })}
        />
      )}
      {titles.length === 0 && <p class="soft">{names.noExamples}</p>}
    </div>
  );
}

function Example({ test, calls }: { test: TestCase; calls: Calls | undefined }) {
  const hasInput = !test.stdin_sha256 && !test.stdin_base64;
  const isWhole = hasInput && !test.expected_sha256 && !test.expected_base64;
  const values = splitInput(calls, test.stdin ?? "");
  return (
    <div class="test-details">
      <div class="values">
        {hasInput &&
          fieldsOf(calls).map(({ name, columns }, place) => (
            <Value key={name} title={name} text={values[place] ?? ""} columns={columns} />
          ))}
        {typeof test.expected === "string" && (
          <Value title={texts.results.expected} text={test.expected} columns={calls?.columns} />
        )}
      </div>
      {!isWhole && <p class="note">{texts.results.stored}</p>}
    </div>
  );
}

function hintOf({ type = "", columns }: Parameter): string {
  return columns
    ? texts.solve.rows(columns.map((column) => `${column.name}: ${column.type}`).join(", "))
    : type;
}

interface OwnCaseProps {
  fields: Parameter[];
  values: string[];
  onChange: (values: string[]) => void;
}

function OwnCase({ fields, values, onChange }: OwnCaseProps) {
  const all = fields.map((_, place) => values[place] ?? "");
  return (
    <div class="values">
      {fields.map((field, place) => (
        <Field key={field.name} label={field.name} hint={hintOf(field)}>
          {(attributes) => (
            <textarea
              {...attributes}
              class="code"
              spellcheck={false}
              autocapitalize="off"
              value={all[place]}
              onInput={(event) => onChange(all.with(place, event.currentTarget.value))}
            />
          )}
        </Field>
      ))}
    </div>
  );
}
