import { useMemo, useState } from "preact/hooks";

import type { Job } from "../api/client";
import { texts } from "../texts";
import { EditorView } from "./EditorView";
import { errorLines } from "./errors";
import type { SourceFile } from "./files";
import { FileTabs } from "./FileTabs";

interface FilesEditorProps {
  language: string;
  files: SourceFile[];
  /** Changes when something else than typing has replaced the files. */
  version: number;
  /** The job whose errors are marked, and the files with which it ran. */
  job: Job | undefined;
  ranFiles: SourceFile[];
  hasUnitTests?: boolean;
  onChange: (files: SourceFile[]) => void;
  onRemove: (files: SourceFile[]) => void;
  onRun: () => void;
}

/** The files of a program, of which one is in the editor. */
export function FilesEditor(props: FilesEditorProps) {
  const { language, files, version, ranFiles, hasUnitTests = false, onChange, onRun } = props;
  const [selected, select] = useState("");
  const file = files.find(({ name }) => name === selected) ?? files[0];
  const name = file?.name ?? "";

  // After an edit, the numbers of the lines may no longer be right.
  const job = file && ranFiles.includes(file) ? props.job : undefined;
  const marks = useMemo(() => job && errorLines(job, name), [job, name]);

  const edit = (content: string): void =>
    onChange(files.map((one) => (one === file ? { ...one, content } : one)));
  return (
    <>
      <FileTabs
        files={files}
        hasUnitTests={hasUnitTests}
        selected={name}
        onSelect={select}
        onChange={onChange}
        onRemove={props.onRemove}
      />
      {file?.content === undefined ? (
        <p class="note">{file?.sha256 ? texts.run.isStored(name) : texts.run.notEditable}</p>
      ) : (
        <EditorView
          label={texts.run.editor}
          name={name}
          language={language}
          version={`${version} ${language} ${name}`}
          text={file.content}
          marks={marks}
          onChange={edit}
          onRun={onRun}
        />
      )}
    </>
  );
}
