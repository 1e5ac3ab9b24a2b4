/** Begins a build from a Dockerfile, with or without a directory. */
import { useEffect, useRef, useState } from "preact/hooks";

import { api, ApiError, data, messageOf } from "../api/client";
import { upload } from "../api/transfers";
import { go } from "../route";
import { texts } from "../texts";
import { Button, Field } from "../ui/controls";
import { Dialog } from "../ui/dialog";
import { linkOf } from "./builds";
import { folderOf, pack } from "./folder";

const DOCKERFILE = "Dockerfile";
const EMPTY = { dockerfile: "", args: "", target: "", network: "", cache: true };

/** The last build that was begun, so that its Dockerfile can be corrected. Nodes do not keep it. */
let last = { name: "", ...EMPTY };

const environmentOf = (reference: string): string => reference.replace(/:.*/, "");

function argumentsOf(text: string): Record<string, string> {
  const lines = text.split("\n").filter((line) => line.trim());
  const pairs = lines.map((line) => {
    const at = line.indexOf("=");
    if (at < 1) {
      throw new RangeError(texts.environments.build.notArgument(line));
    }
    return [line.slice(0, at).trim(), line.slice(at + 1)];
  });
  return Object.fromEntries(pairs);
}

/** Stores the archive of a directory, and returns its hash. */
async function store(files: readonly File[]): Promise<string> {
  const stored = await upload(new File([await pack(folderOf(files), DOCKERFILE)], nameOf(files)));
  if (!stored) {
    throw new RangeError(texts.environments.build.notStored);
  }
  return stored.sha256;
}

function nameOf(files: readonly File[]): string {
  return files[0]?.webkitRelativePath.split("/")[0] ?? "";
}

/** Begins a build, and returns its id. */
async function begin(form: typeof last, files: readonly File[], signal: AbortSignal) {
  const hosts = form.network.split(/[\s,]+/).filter(Boolean);
  const body = {
    dockerfile: form.dockerfile,
    args: argumentsOf(form.args),
    cache: form.cache,
    ...(form.target.trim() && { target: form.target.trim() }),
    ...(hosts.length > 0 && { network: hosts }),
    ...(files.length > 0 && { context: await store(files) }),
  };
  const params = { path: { name: form.name }, query: { wait: 0 } };
  try {
    return (await data(api.PUT("/v1/environments/{name}", { params, body, signal }))).id;
  } catch (error) {
    // A build that has failed at once is the newest one, and has a log like any other.
    if (error instanceof ApiError && error.problem?.type.endsWith(":build-failed")) {
      return "";
    }
    throw error;
  }
}

export function BuildDialog({ name, onClose }: { name: string; onClose: () => void }) {
  const names = texts.environments.build;
  const [form, setForm] = useState(
    name && environmentOf(last.name) === name ? last : { name, ...EMPTY },
  );
  const [files, setFiles] = useState<readonly File[]>([]);
  const [isBusy, setBusy] = useState(false);
  const [problem, setProblem] = useState("");
  const closing = useRef(new AbortController());
  useEffect(() => () => closing.current.abort(), []);
  const change = (part: Partial<typeof form>): void =>
    setForm((before) => ({ ...before, ...part }));
  const bind = (field: Exclude<keyof typeof form, "cache">) => ({
    value: form[field],
    spellcheck: false,
    onInput: (event: { currentTarget: { value: string } }) =>
      change({ [field]: event.currentTarget.value }),
  });
  const choose = async (chosen: File[]): Promise<void> => {
    setFiles(chosen);
    const dockerfile = await folderOf(chosen).text(DOCKERFILE);
    setForm((before) => ({
      ...before,
      name: before.name || nameOf(chosen),
      dockerfile: dockerfile ?? before.dockerfile,
    }));
  };
  const submit = async (event: Event): Promise<void> => {
    event.preventDefault();
    setProblem("");
    setBusy(true);
    try {
      const id = await begin(form, files, closing.current.signal);
      last = form;
      go(linkOf(environmentOf(form.name), id));
      onClose();
    } catch (error) {
      setProblem(error instanceof RangeError ? error.message : messageOf(error));
      setBusy(false);
    }
  };
  return (
    <Dialog title={names.title} onClose={onClose}>
      <form class="build-form" onSubmit={(event) => void submit(event)}>
        <Field label={names.name} hint={names.nameHint}>
          {(attributes) => <input {...attributes} {...bind("name")} required />}
        </Field>
        <div class="field">
          <div class="row">
            <label class="button">
              {names.choose}
              <input
                type="file"
                class="unseen"
                ref={(input) => input?.setAttribute("webkitdirectory", "")}
                onChange={({ currentTarget: input }) => void choose([...(input.files ?? [])])}
              />
            </label>
            <span class="soft clip">
              {files.length > 0 && names.chosen(nameOf(files), files.length)}
            </span>
          </div>
          <p class="hint">{names.folderHint}</p>
        </div>
        <Field label={DOCKERFILE}>
          {(attributes) => (
            <textarea {...attributes} {...bind("dockerfile")} class="code" rows={7} required />
          )}
        </Field>
        <details>
          <summary>{names.options}</summary>
          <div class="fields">
            <Field label={names.args} hint={names.argsHint}>
              {(attributes) => <textarea {...attributes} {...bind("args")} class="code" rows={2} />}
            </Field>
            <Field label={names.target} hint={names.targetHint}>
              {(attributes) => <input {...attributes} {...bind("target")} />}
            </Field>
            <Field label={names.network} hint={names.networkHint}>
              {(attributes) => <input {...attributes} {...bind("network")} />}
            </Field>
            <label class="row">
              <input
                type="checkbox"
                checked={form.cache}
                onChange={(event) => change({ cache: event.currentTarget.checked })}
              />
              {names.cache}
            </label>
          </div>
        </details>
        {problem && (
          <p class="error" role="alert">
            {problem}
          </p>
        )}
        <footer>
          <Button label={texts.cancel} onClick={onClose} />
          <Button kind="primary" type="submit" label={names.action} disabled={isBusy} />
        </footer>
      </form>
    </Dialog>
  );
}
