import { batch } from "@preact/signals";
import { useState } from "preact/hooks";

import { api, data, type TestCase } from "../api/client";
import { isUnset, patched, type JsonObject } from "../json";
import { findProblem, referenceOf, solveLink } from "../problems/reference";
import { go } from "../route";
import { withFiles, workOn } from "../solve/drafts";
import { texts } from "../texts";
import { Button, Select } from "../ui/controls";
import { usePoll, useRefresh } from "../ui/poll";
import { trySamples } from "./current";
import { withRole } from "./files";
import { beginProblem, change, furtherOf, program, type CheckerName } from "./program";

const checkers = Object.entries(texts.run.test.checkers) as [CheckerName, string][];

const REFRESH = 60_000;
/** Number of problems that are offered at once. A search finds the others. */
const MOST = 500;

/** Test cases of the program, or the problem that has them. */
export function TestEditor() {
  const { problem } = program.value;
  const [search, setSearch] = useState<string>();
  const params = { query: { limit: MOST, ...(search && { search }) } };
  const read = (signal: AbortSignal) => data(api.GET("/v1/problems", { params, signal }));
  const { value: page, refresh } = usePoll(read, REFRESH);
  useRefresh(refresh, search);
  const offered = page?.problems ?? [];
  const hasSearch = search !== undefined || Boolean(page?.next_cursor);
  const options = offered.map((one) => {
    const reference = referenceOf(one);
    return [reference, one.title ? `${one.title} (${reference})` : reference] as const;
  });
  if (problem && !options.some(([reference]) => reference === problem)) {
    options.push([problem, problem]);
  }
  const hasUnitTests = offered.some((one) => referenceOf(one) === problem && one.tests === 0);
  return (
    <div class="test-editor">
      {(options.length > 0 || hasSearch) && (
        <div class="row">
          {hasSearch && (
            <input
              type="search"
              aria-label={texts.jobs.search}
              placeholder={texts.jobs.search}
              value={search ?? ""}
              onInput={(event) => setSearch(event.currentTarget.value)}
            />
          )}
          <Select
            label={texts.run.test.problem}
            value={problem}
            options={[["", texts.run.test.own], ...options]}
            onChange={(reference) => void select(reference)}
          />
          {problem && <Button label={texts.run.test.samples} onClick={trySamples} />}
          {problem && <Button label={texts.run.test.solve} onClick={solve} />}
        </div>
      )}
      {problem ? <p class="note">{describeRun(hasUnitTests)}</p> : <OwnTests />}
    </div>
  );
}

function describeRun(hasUnitTests: boolean): string {
  const fields = furtherOf(program.value) ?? {};
  if (fields["samples_only"] || fields["custom_tests"]) {
    return texts.run.test.notCounted;
  }
  return hasUnitTests ? texts.run.unit.judged : texts.run.test.judged;
}

/** Selects a problem. The next run has it at once, also if its starter is still being read. */
async function select(reference: string): Promise<void> {
  const { problem, further } = program.value;
  beginProblem(reference, undefined);

  const selected = reference ? await findProblem(reference) : undefined;
  if (selected && program.value.problem === reference) {
    batch(() => {
      // A starter puts the user's program aside, which keeps these.
      change({ problem, further });
      beginProblem(reference, selected);
    });
  }
}

/** Takes the program to the page for solving. */
function solve(): void {
  const { problem, language, files } = program.value;
  const work = workOn(problem);
  work.replace(withFiles(work, language, withRole(files, "")));
  go(solveLink(problem));
}

/** Lets the user say which files of the editor are unit tests. */
export function UnitTestEditor() {
  const { files } = program.value;
  const names = texts.run.unit;
  return (
    <div class="test-editor">
      <p class="note">{names.about}</p>
      {files.slice(1).map((file) => (
        <div class="row" key={file.name}>
          <span class="code grow">{file.name}</span>
          <Select
            label={names.role(file.name)}
            value={file.role ?? ""}
            options={names.roles}
            onChange={(role) =>
              change({ files: files.map((one) => (one === file ? { ...one, role } : one)) })
            }
          />
        </div>
      ))}
    </div>
  );
}

/** Returns the names of the fields that a case of an opened job has beside those on the page. */
function furtherNames(test: TestCase): string[] {
  const shown = ["name", "stdin", "expected", "hidden", ...(test.weight === 1 ? ["weight"] : [])];
  return Object.entries(test)
    .filter(([name, value]) => !shown.includes(name) && !isUnset(value))
    .map(([name]) => name);
}

function OwnTests() {
  const { tests, checker } = program.value;
  const fields = furtherOf(program.value) ?? {};
  const labels = fields["function"] || fields["signature"] ? texts.run.call : texts.run.test;

  const edit = (place: number, patch: JsonObject): void =>
    change({ tests: tests.map((test, n) => (n === place ? patched(test, patch) : test)) });
  const type = (place: number, field: "stdin" | "expected", text: string): void =>
    edit(place, { [field]: text, [`${field}_base64`]: null, [`${field}_sha256`]: null });
  const remove = (place: number): void =>
    program.replace({ ...program.value, tests: tests.toSpliced(place, 1) });
  return (
    <>
      <p class="note">{labels.empty}</p>
      {tests.map((test, place) => {
        const name = test.name ?? texts.run.test.name(place + 1);
        const others = furtherNames(test).join(", ");
        return (
          <fieldset key={place}>
            <legend>{name}</legend>
            <label class="test-hidden" title={texts.run.test.hiddenHint}>
              <input
                type="checkbox"
                checked={test.hidden ?? false}
                onChange={(event) => edit(place, { hidden: event.currentTarget.checked })}
              />
              {texts.results.hidden}
            </label>
            {tests.length > 1 && (
              <Button
                kind="quiet"
                icon="close"
                label={texts.run.test.remove(name)}
                short
                onClick={() => remove(place)}
              />
            )}
            <label>
              {labels.input}
              <textarea
                class="code"
                rows={2}
                spellcheck={false}
                value={test.stdin ?? ""}
                onInput={(event) => type(place, "stdin", event.currentTarget.value)}
              />
            </label>
            <label>
              {labels.expected}
              <textarea
                class="code"
                rows={2}
                spellcheck={false}
                value={test.expected ?? ""}
                onInput={(event) => type(place, "expected", event.currentTarget.value)}
              />
            </label>
            {others && <p class="hint">{texts.run.further.summary(others)}</p>}
          </fieldset>
        );
      })}
      <div class="row">
        <Button
          icon="plus"
          label={texts.run.test.add}
          onClick={() => change({ tests: [...tests, { stdin: "", expected: "" }] })}
        />
        <span class="grow" />
        {!("checker" in fields) && (
          <Select
            label={texts.run.test.checker}
            value={checker}
            options={checkers}
            onChange={(chosen) => change({ checker: chosen })}
          />
        )}
      </div>
    </>
  );
}
