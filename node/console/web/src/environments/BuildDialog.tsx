/** Begins a build from a Dockerfile, with or without a directory. */
import { useState } from "preact/hooks";

import { api, data } from "../api/client";
import { ApiError, UserError } from "../api/errors";
import { rights } from "../api/session";
import { upload } from "../api/transfers";
import { bind, formDraft } from "../drafts";
import { go } from "../route";
import { texts } from "../texts";
import { Button, Checkbox, Field, FileButton } from "../ui/controls";
import { FormDialog } from "../ui/dialog";
import { confirmLoss } from "../ui/write";
import { linkOf } from "./builds";
import { folderOf, pack } from "./folder";

const DOCKERFILE = "Dockerfile";
/** The chosen directory: its description, and the hash of its stored archive. */
const NO_FOLDER = { folder: "", context: "" };
const OPTIONS = { args: "", target: "", network: "", cache: true };
/** `original` is the Dockerfile as the directory has it. */
const EMPTY = { dockerfile: "", original: "", ...OPTIONS, ...NO_FOLDER };
type Form = typeof EMPTY & { name: string };

const names = texts.environments.build;
/** The draft of an environment stays after its build, because nodes do not keep the Dockerfile. */
const draftOf = (name: string) => formDraft<Form>(`build.${name}`, { name, ...EMPTY });

/** The directories that are being uploaded, by the name of their draft. They outlast the dialog. */
const uploads = new Map<string, Promise<void>>();

function argumentsOf(text: string): Record<string, string> {
  const lines = text.split("\n").filter((line) => line.trim());
  const pairs = lines.map((line) => {
    const at = line.indexOf("=");
    if (at < 1) {
      throw new UserError(names.notArgument(line));
    }
    return [line.slice(0, at).trim(), line.slice(at + 1)];
  });
  return Object.fromEntries(pairs);
}

/** Begins a build, and returns its id. Asks first if it takes the tag of another build. */
async function begin(form: Form): Promise<string> {
  const hosts = form.network.split(/[\s,]+/).filter(Boolean);
  const body = {
    dockerfile: form.dockerfile,
    args: argumentsOf(form.args),
    cache: form.cache,
    ...(form.target.trim() && { target: form.target.trim() }),
    ...(hosts.length > 0 && { network: hosts }),
    ...(form.context && { context: form.context }),
  };

  const [name = "", tag = "default"] = form.name.split(":");
  const { data: known } = await api.GET("/v1/environments/{name}", { params: { path: { name } } });
  if (known && Object.hasOwn(known.tags, tag)) {
    await confirmLoss({ ...names.replace(form.name), owner: rights.value?.name });
  }

  const params = { path: { name: form.name }, query: { wait: 0 } };
  try {
    return (await data(api.PUT("/v1/environments/{name}", { params, body }))).id;
  } catch (error) {
    // A build that has failed at once is the newest one, and has a log like any other.
    if (error instanceof ApiError && error.problem?.type.endsWith(":build-failed")) {
      return "";
    }
    throw error;
  }
}

export default function BuildDialog({ name, onClose }: { name: string; onClose: () => void }) {
  const draft = draftOf(name);
  const { folder, cache } = draft.value;
  const [problem, setProblem] = useState("");
  const text = (field: "name" | "dockerfile" | "args" | "target" | "network") => ({
    ...bind(draft, field),
    spellcheck: false,
  });

  const choose = async (files: File[]): Promise<void> => {
    const root = files[0]?.webkitRelativePath.split("/")[0] ?? "";
    const chosen = folderOf(files);
    const original = (await chosen.text(DOCKERFILE)) ?? "";
    draft.change(NO_FOLDER);
    // The same directory does not undo the corrections of its Dockerfile.
    const before = draft.value;
    if (original && original !== before.original) {
      draft.replace({ ...before, name: before.name || root, dockerfile: original, original });
    }

    const { sha256 } = await upload(new File([await pack(chosen, DOCKERFILE)], root));
    const described = names.chosen(root, files.length);
    draft.change({ name: draft.value.name || root, folder: described, context: sha256 });
  };
  const track = (files: File[]): Promise<void> => {
    const uploading = choose(files).finally(() => uploads.delete(name));
    uploads.set(name, uploading);
    return uploading;
  };
  const submit = async (): Promise<void> => {
    await uploads.get(name);
    const form = draft.value;
    const id = await begin(form);

    const [environment = ""] = form.name.split(":");
    if (environment !== name) {
      draftOf(environment).replace(form);
      draftOf(environment).set(form);
    }
    go(linkOf(environment, id));
  };

  return (
    <FormDialog
      title={names.title}
      action={names.action}
      class="build-form"
      draft={draft}
      describe={({ dockerfile }) => dockerfile}
      keepsDraft={name !== ""}
      onConfirm={submit}
      onClose={onClose}
    >
      <Field label={names.name} hint={names.nameHint}>
        {(attributes) => <input {...attributes} {...text("name")} required />}
      </Field>
      <div class="field">
        <div class="row">
          <FileButton label={names.choose} isDirectory onChoose={track} onError={setProblem} />
          <span class="soft clip">{folder}</span>
          {folder && (
            <Button
              kind="quiet"
              icon="close"
              label={names.removeFolder}
              short
              onClick={() => draft.change(NO_FOLDER)}
            />
          )}
        </div>
        <p class={problem ? "error" : "hint"} role={problem ? "alert" : undefined}>
          {problem || names.folderHint}
        </p>
      </div>
      <Field label={DOCKERFILE}>
        {(attributes) => (
          <textarea {...attributes} {...text("dockerfile")} class="code" rows={7} required />
        )}
      </Field>
      <details>
        <summary>{names.options}</summary>
        <div class="fields">
          <Field label={names.args} hint={names.argsHint}>
            {(attributes) => <textarea {...attributes} {...text("args")} class="code" rows={2} />}
          </Field>
          <Field label={names.target} hint={names.targetHint}>
            {(attributes) => <input {...attributes} {...text("target")} />}
          </Field>
          <Field label={names.network} hint={names.networkHint}>
            {(attributes) => <input {...attributes} {...text("network")} />}
          </Field>
          <Checkbox
            label={names.cache}
            isChecked={cache}
            onChange={(is) => draft.change({ cache: is })}
          />
        </div>
      </details>
    </FormDialog>
  );
}
