import { signal } from "@preact/signals";
import { useState } from "preact/hooks";

import { api, data, messageOf, type ProblemContent, type StoredProblem } from "../api/client";
import { hasTokens } from "../api/session";
import { problemLink } from "../problems/reference";
import { go } from "../route";
import { texts } from "../texts";
import { Button, Field, Select } from "../ui/controls";
import { Dialog } from "../ui/dialog";
import { program, type Program } from "./program";
import { problemContent } from "./request";
import { hiddenBefore, keepHidden, replacementOf, solutionOf, wouldResetChecker } from "./saving";
import { OptionError } from "./words";

/** Texts of the fields. They outlive the dialog, so that corrected tests can be saved again. */
const draft = signal({ name: "", title: "", statement: "", format: "text", shared: "" });

/** Names the tests that saving shows to submitters only if the user asks for that. */
function describeExposure({ mode, tests, files }: Program, stored?: ProblemContent | null): string {
  const names = texts.run.save;
  if (mode === "unit") {
    const hidden = hiddenBefore(stored);
    const shown = files.filter(({ name, role }) => role === "tests" && hidden.has(name));
    return shown.length > 0 ? names.showsFiles(shown.map(({ name }) => name).join(", ")) : "";
  }
  const count = tests.filter(({ hidden }) => !hidden).length;
  return count > 0 ? names.shows(count) : "";
}

/** Stores the tests and limits of the editor as a problem. */
export function SaveDialog({ onClose }: { onClose: () => void }) {
  const names = texts.run.save;
  const { name, title, statement, format, shared } = draft.value;
  const [error, setError] = useState("");
  const [found, setFound] = useState<StoredProblem>();
  const [shows, setShows] = useState(false);
  const [resets, setResets] = useState(false);
  const [isBusy, setBusy] = useState(false);
  const taken = found?.name === name ? found : undefined;
  const exposure = describeExposure(program.value, taken?.content);
  const hasOwnChecker = wouldResetChecker(program.value, taken?.content);
  const save = async (): Promise<void> => {
    const path = { name };
    const query = { include: "content" } as const;
    const { data: stored } = await api.GET("/v1/problems/{name}", { params: { path, query } });
    if (stored && stored.etag !== taken?.etag) {
      setFound(stored);
      return;
    }

    const marked = problemContent(program.value);
    const content = shows ? marked : keepHidden(marked, stored?.content);
    const owners = shared.split(/[\s,;]+/).filter(Boolean);
    const body = {
      ...content,
      ...solutionOf(program.value, content),
      ...(title.trim() && { title: title.trim() }),
      ...(statement && { statement, statement_format: format }),
      ...(owners.length > 0 && { shared_with: owners }),
    };
    if (stored) {
      const params = { path, header: { "If-Match": stored.etag ?? "*" } };
      const patch = replacementOf(body, hasOwnChecker && !resets) as never;
      await data(api.PATCH("/v1/problems/{name}", { params, body: patch }));
    } else {
      const params = { path, header: { "If-None-Match": "*" } };
      await data(api.PUT("/v1/problems/{name}", { params, body }));
    }
    go(problemLink(name));
  };
  const bind = (field: keyof typeof draft.value) => ({
    value: draft.value[field],
    onInput: ({ currentTarget }: { currentTarget: { value: string } }) => {
      draft.value = { ...draft.value, [field]: currentTarget.value };
      setError("");
    },
  });
  return (
    <Dialog title={names.action} onClose={onClose}>
      <p>{names.about}</p>
      {program.value.mode === "unit" &&
        program.value.files.some(({ role }) => role === "hidden") && <p>{names.solution}</p>}
      <form
        onSubmit={(event) => {
          event.preventDefault();
          setBusy(true);
          save()
            .catch((failure) =>
              setError(failure instanceof OptionError ? failure.message : messageOf(failure)),
            )
            .finally(() => setBusy(false));
        }}
      >
        <div class="fields">
          <Field label={names.name} hint={names.nameHint} error={taken ? names.taken : undefined}>
            {(attributes) => (
              <input
                {...attributes}
                {...bind("name")}
                pattern="[A-Za-z0-9][\w.\-]*"
                required
                autofocus
              />
            )}
          </Field>
          <Field label={names.title}>
            {(attributes) => <input {...attributes} {...bind("title")} />}
          </Field>
        </div>
        <Field
          label={texts.problems.statement}
          hint={program.value.mode === "unit" ? names.unitHint : ""}
        >
          {(attributes) => <textarea {...attributes} {...bind("statement")} rows={6} />}
        </Field>
        <Select
          label={texts.problems.edit.format}
          value={format}
          options={texts.problems.edit.formats}
          onChange={(chosen) => (draft.value = { ...draft.value, format: chosen })}
        />
        {hasTokens.value && (
          <Field label={texts.problems.shared} hint={names.sharedHint}>
            {(attributes) => <input {...attributes} {...bind("shared")} />}
          </Field>
        )}
        {exposure && <Choice label={exposure} isChecked={shows} onChange={setShows} />}
        {hasOwnChecker && <Choice label={names.resets} isChecked={resets} onChange={setResets} />}
        {error && (
          <p class="error" role="alert">
            {error}
          </p>
        )}
        <footer>
          <Button label={texts.cancel} onClick={onClose} />
          <Button
            kind="primary"
            type="submit"
            label={taken ? names.replace : names.save}
            disabled={isBusy}
          />
        </footer>
      </form>
    </Dialog>
  );
}

function Choice(props: { label: string; isChecked: boolean; onChange: (is: boolean) => void }) {
  const { label, isChecked, onChange } = props;
  return (
    <label class="row">
      <input
        type="checkbox"
        checked={isChecked}
        onChange={(event) => onChange(event.currentTarget.checked)}
      />
      {label}
    </label>
  );
}
