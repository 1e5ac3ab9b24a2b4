import { signal } from "@preact/signals";
import { useState } from "preact/hooks";

import { api, data, messageOf } from "../api/client";
import { hasTokens } from "../api/session";
import { problemLink } from "../problems/reference";
import { go } from "../route";
import { texts } from "../texts";
import { Button, Field, Select } from "../ui/controls";
import { Dialog } from "../ui/dialog";
import { program } from "./program";
import { problemContent } from "./request";
import { OptionError } from "./words";

/** Texts of the fields. They outlive the dialog, so that corrected tests can be saved again. */
const draft = signal({ name: "", title: "", statement: "", format: "text", shared: "" });

/** Stores the tests and limits of the editor as a problem. */
export function SaveDialog({ onClose }: { onClose: () => void }) {
  const names = texts.run.save;
  const { name, title, statement, format, shared } = draft.value;
  const [error, setError] = useState("");
  const [taken, setTaken] = useState<string>();
  const [isBusy, setBusy] = useState(false);
  const save = async (): Promise<void> => {
    const params = { path: { name } };
    const { data: replaced } = await api.GET("/v1/problems/{name}", { params });
    if (replaced && taken !== name) {
      setTaken(name);
      return;
    }
    const body = {
      ...problemContent(program.value),
      ...(replaced?.labels && { labels: replaced.labels }),
      title: title.trim() || null,
      statement: statement || null,
      statement_format: format,
      shared_with: shared.split(/[\s,;]+/).filter(Boolean),
    };
    const header = replaced ? { "If-Match": replaced.etag ?? "*" } : { "If-None-Match": "*" };
    await data(api.PUT("/v1/problems/{name}", { params: { ...params, header }, body }));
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
          <Field
            label={names.name}
            hint={names.nameHint}
            error={taken === name ? names.taken : undefined}
          >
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
            label={taken === name ? names.replace : names.save}
            disabled={isBusy}
          />
        </footer>
      </form>
    </Dialog>
  );
}
