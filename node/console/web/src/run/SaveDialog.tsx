import { useState } from "preact/hooks";

import { api, data, type ProblemContent, type StoredProblem } from "../api/client";
import { hasTokens } from "../api/session";
import { bind, formDraft } from "../drafts";
import { problemLink } from "../problems/reference";
import { go } from "../route";
import { texts } from "../texts";
import { Checkbox, Field, Select } from "../ui/controls";
import { FormDialog } from "../ui/dialog";
import { confirmLoss } from "../ui/write";
import { program, type Program } from "./program";
import { problemContent } from "./request";
import {
  hiddenBefore,
  keepHidden,
  refuseBlank,
  replacementOf,
  solutionOf,
  wouldResetChecker,
} from "./saving";

const EMPTY = { name: "", title: "", statement: "", format: "text", shared: "" };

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
  const draft = formDraft("problem", EMPTY);
  const { name, title, statement, format, shared } = draft.value;
  const [found, setFound] = useState<StoredProblem>();
  // The consent holds only for the tests that its label has named.
  const [consent, setConsent] = useState("");
  const [resets, setResets] = useState(false);
  const taken = found?.name === name ? found : undefined;
  const exposure = describeExposure(program.value, taken?.content);
  const hasOwnChecker = wouldResetChecker(program.value, taken?.content);

  const save = async (): Promise<void> => {
    const path = { name };
    const query = { include: "content" } as const;
    const { data: stored } = await api.GET("/v1/problems/{name}", { params: { path, query } });
    // After a declined question, the dialog offers the choices that concern the stored problem.
    setFound(stored);

    const marked = problemContent(program.value);
    refuseBlank(marked.tests);
    const shows = consent !== "" && consent === describeExposure(program.value, stored?.content);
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
      const keepsChecker = wouldResetChecker(program.value, stored.content) && !(taken && resets);
      const patch = replacementOf(body, keepsChecker) as never;
      const asked = names.replace(name, stored.title ?? name, keepsChecker);
      await confirmLoss({ ...asked, owner: stored.owner });
      await data(api.PATCH("/v1/problems/{name}", { params, body: patch }));
    } else {
      const params = { path, header: { "If-None-Match": "*" } };
      await data(api.PUT("/v1/problems/{name}", { params, body }));
    }
    go(problemLink(name));
  };

  return (
    <FormDialog
      title={names.action}
      about={names.about}
      action={names.save}
      draft={draft}
      onConfirm={save}
      onClose={onClose}
    >
      {program.value.mode === "unit" &&
        program.value.files.some(({ role }) => role === "hidden") && <p>{names.solution}</p>}
      <div class="fields">
        <Field label={names.name} hint={names.nameHint}>
          {(attributes) => (
            <input
              {...attributes}
              {...bind(draft, "name")}
              pattern="[A-Za-z0-9][\w.\-]*"
              required
              autofocus
            />
          )}
        </Field>
        <Field label={names.title}>
          {(attributes) => <input {...attributes} {...bind(draft, "title")} />}
        </Field>
      </div>
      <Field
        label={texts.problems.statement}
        hint={program.value.mode === "unit" ? names.unitHint : ""}
      >
        {(attributes) => <textarea {...attributes} {...bind(draft, "statement")} rows={6} />}
      </Field>
      <Select
        label={texts.problems.edit.format}
        value={format}
        options={texts.problems.edit.formats}
        onChange={(chosen) => draft.change({ format: chosen })}
      />
      {hasTokens.value && (
        <Field label={texts.problems.shared} hint={names.sharedHint}>
          {(attributes) => <input {...attributes} {...bind(draft, "shared")} />}
        </Field>
      )}
      {exposure && (
        <Checkbox
          label={exposure}
          isChecked={consent === exposure}
          onChange={(is) => setConsent(is ? exposure : "")}
        />
      )}
      {hasOwnChecker && <Checkbox label={names.resets} isChecked={resets} onChange={setResets} />}
    </FormDialog>
  );
}
