import { useState } from "preact/hooks";

import { saveBlob } from "../api/transfers";
import { texts } from "../texts";
import { Button, Field } from "../ui/controls";
import { Dialog, Question } from "../ui/dialog";
import { Icon } from "../ui/icons";
import type { SourceFile } from "./files";

interface FileTabsProps {
  files: SourceFile[];
  /** True if an added file can be one of the tests. */
  hasUnitTests: boolean;
  onChange: (files: SourceFile[]) => void;
  selected: string;
  onSelect: (name: string) => void;
}

/** Files of the program. The first one is run. */
export function FileTabs(props: FileTabsProps) {
  const { files, selected, onSelect, onChange } = props;
  const [dialog, setDialog] = useState<"add" | "rename">();
  const file = files.find(({ name }) => name === selected);
  const download = (): void =>
    saveBlob(new Blob([file?.content ?? ""], { type: "application/octet-stream" }), selected);
  const [removing, setRemoving] = useState("");
  const remove = (removed: string): void => onChange(files.filter(({ name }) => name !== removed));
  return (
    <nav class="file-tabs" aria-label={texts.run.files}>
      {files.map(({ name, content }, place) => (
        <span class="file-tab" key={name}>
          <button type="button" aria-current={name === selected} onClick={() => onSelect(name)}>
            {name}
          </button>
          {place > 0 && (
            <button
              type="button"
              class="remove"
              aria-label={texts.run.removeFile(name)}
              onClick={() => (content === "" ? remove(name) : setRemoving(name))}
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
          disabled={file?.content === undefined}
          onClick={download}
        />
      </span>
      {removing && (
        <Question
          title={texts.run.removeTitle(removing)}
          about={texts.run.removeAbout}
          action={texts.run.remove}
          isDangerous
          onConfirm={() => Promise.resolve(remove(removing))}
          onClose={() => setRemoving("")}
        />
      )}
      {dialog && (
        <FileDialog
          {...props}
          renamed={dialog === "rename" ? file : undefined}
          onClose={() => setDialog(undefined)}
        />
      )}
    </nav>
  );
}

interface FileDialogProps extends FileTabsProps {
  renamed: SourceFile | undefined;
  onClose: () => void;
}

/** Renames a file, or adds an empty one or texts of this computer. */
function FileDialog(props: FileDialogProps) {
  const { files, hasUnitTests, renamed, onChange, onClose, onSelect } = props;
  const [name, setName] = useState(renamed?.name ?? "");
  const guessRole = (file: SourceFile): SourceFile =>
    hasUnitTests && /test|spec/i.test(file.name) ? { ...file, role: "tests" } : file;
  const [problem, setProblem] = useState("");
  const add = (added: SourceFile[]): void => {
    const taken = added.find((one) =>
      files.some((file) => file !== renamed && file.name === one.name),
    );
    const [first] = added;
    if (taken) {
      setProblem(texts.run.nameTaken(taken.name));
    } else if (first) {
      onChange(
        renamed
          ? files.map((file) => (file === renamed ? first : file))
          : [...files, ...added.map(guessRole)],
      );
      onSelect(first.name);
      onClose();
    }
  };
  const upload = async (chosen: File[]): Promise<void> => {
    try {
      add(await Promise.all(chosen.map(readText)));
    } catch {
      setProblem(texts.run.notText);
    }
  };
  return (
    <Dialog
      title={renamed ? texts.run.renameFile(renamed.name) : texts.run.newFile}
      onClose={onClose}
    >
      <form
        onSubmit={(event) => {
          event.preventDefault();
          add([{ ...(renamed ?? { content: "" }), name: name.trim() }]);
        }}
      >
        <Field label={texts.run.fileName} error={problem || undefined}>
          {(attributes) => (
            <input
              {...attributes}
              value={name}
              maxLength={255}
              pattern=".*\S.*"
              required
              autofocus
              autocomplete="off"
              spellcheck={false}
              onInput={(event) => {
                setName(event.currentTarget.value);
                setProblem("");
              }}
            />
          )}
        </Field>
        <footer>
          {!renamed && (
            <label class="button">
              {texts.run.upload}
              <input
                type="file"
                class="unseen"
                multiple
                onChange={(event) => void upload([...(event.currentTarget.files ?? [])])}
              />
            </label>
          )}
          <span class="grow" />
          <Button label={texts.cancel} onClick={onClose} />
          <Button
            kind="primary"
            type="submit"
            label={renamed ? texts.run.rename : texts.run.create}
          />
        </footer>
      </form>
    </Dialog>
  );
}

/** Reads a file of this computer. Fails if it is not text. */
async function readText(file: File): Promise<SourceFile> {
  const decoder = new TextDecoder("utf-8", { fatal: true });
  return { name: file.name, content: decoder.decode(await file.arrayBuffer()) };
}
