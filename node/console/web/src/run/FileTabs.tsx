import { useRef, useState } from "preact/hooks";

import { UserError } from "../api/errors";
import { download, saveBlob } from "../api/transfers";
import { bind, formDraft } from "../drafts";
import { FileChooser } from "../files/FileChooser";
import { texts } from "../texts";
import { Button, Field } from "../ui/controls";
import { FormDialog } from "../ui/dialog";
import { Icon } from "../ui/icons";
import type { SourceFile } from "./files";

interface FileTabsProps {
  files: SourceFile[];
  /** True if an added file can be one of the tests. */
  hasUnitTests: boolean;
  onChange: (files: SourceFile[]) => void;
  /** Gets the files that remain. */
  onRemove: (files: SourceFile[]) => void;
  selected: string;
  onSelect: (name: string) => void;
}

/** Files of the program. The first one is run. */
export function FileTabs(props: FileTabsProps) {
  const { files, selected, onSelect, onRemove } = props;
  const latest = useRef(props);
  latest.current = props;
  const [dialog, setDialog] = useState<"add" | "rename">();
  const file = files.find(({ name }) => name === selected);
  const save = (): unknown =>
    file?.sha256
      ? download({ sha256: file.sha256, size: 0 }, selected)
      : saveBlob(new Blob([file?.content ?? ""], { type: "application/octet-stream" }), selected);
  return (
    <nav class="file-tabs" aria-label={texts.run.files}>
      {files.map(({ name }, place) => (
        <span class="file-tab" key={name}>
          <button type="button" aria-current={name === selected} onClick={() => onSelect(name)}>
            {name}
          </button>
          {place > 0 && (
            <button
              type="button"
              class="remove"
              aria-label={texts.run.removeFile(name)}
              onClick={() => onRemove(files.filter((own) => own.name !== name))}
            >
              <Icon name="close" />
            </button>
          )}
        </span>
      ))}
      <span class="file-actions">
        <Button
          kind="quiet"
          icon="plus"
          label={texts.run.addFile}
          short
          onClick={() => setDialog("add")}
        />
        <span class="grow" />
        <Button
          kind="quiet"
          icon="edit"
          label={texts.run.renameFile(selected)}
          short
          onClick={() => setDialog("rename")}
        />
        <Button
          kind="quiet"
          icon="download"
          label={texts.files.download(selected)}
          short
          disabled={file?.content_base64 !== undefined}
          onClick={save}
        />
      </span>
      {dialog && (
        <FileDialog
          latest={latest}
          renamed={dialog === "rename" ? file : undefined}
          onClose={() => setDialog(undefined)}
        />
      )}
    </nav>
  );
}

interface FileDialogProps {
  /** An upload can outlast the dialog, and the user edits the files meanwhile. */
  latest: { current: FileTabsProps };
  renamed: SourceFile | undefined;
  onClose: () => void;
}

/** Renames a file, or adds an empty one, files of this computer or a stored one. */
function FileDialog(props: FileDialogProps) {
  const { latest, renamed, onClose } = props;
  const draft = formDraft(`file.${renamed?.name ?? ""}`, { name: renamed?.name ?? "" });
  const [problem, setProblem] = useState("");
  const guessRole = (file: SourceFile): SourceFile =>
    latest.current.hasUnitTests && /test|spec/i.test(file.name) ? { ...file, role: "tests" } : file;

  const add = (added: SourceFile[]): void => {
    const { files, onChange, onSelect } = latest.current;
    const taken = added.find((one) =>
      files.some((file) => file !== renamed && file.name === one.name),
    );
    if (taken) {
      throw new UserError(texts.run.nameTaken(taken.name));
    }
    onChange(
      renamed
        ? files.flatMap((file) => (file === renamed ? added : file))
        : [...files, ...added.map(guessRole)],
    );
    onSelect(added[0]?.name ?? "");
  };
  const choose = (chosen: SourceFile[]): void => {
    const name = draft.value.name.trim();
    add(name && chosen.length === 1 ? [{ ...chosen[0], name }] : chosen);
    draft.clear();
    onClose();
  };

  return (
    <FormDialog
      title={renamed ? texts.run.renameFile(renamed.name) : texts.run.newFile}
      action={renamed ? texts.run.rename : texts.run.create}
      draft={draft}
      onConfirm={() => add([{ ...(renamed ?? { content: "" }), name: draft.value.name.trim() }])}
      onClose={onClose}
    >
      <Field label={texts.run.fileName} error={problem || undefined}>
        {(attributes) => (
          <input
            {...attributes}
            {...bind(draft, "name")}
            maxLength={255}
            pattern=".*\S.*"
            required
            autofocus
            autocomplete="off"
            spellcheck={false}
          />
        )}
      </Field>
      {!renamed && (
        <div class="row">
          <FileChooser multiple onChoose={choose} onError={setProblem} />
        </div>
      )}
    </FormDialog>
  );
}
