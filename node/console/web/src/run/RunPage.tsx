/** Page to write and run programs. */
import { useEffect, useLayoutEffect, useMemo, useState } from "preact/hooks";

import { languages } from "../api/languages";
import { replace, route } from "../route";
import { texts } from "../texts";
import { Button, Select, Tabs } from "../ui/controls";
import { Loading } from "../ui/status";
import { EditorView } from "./EditorView";
import { clear, execution, ranFiles, refuse, run, stop } from "./current";
import { errorLines } from "./errors";
import { FileTabs } from "./FileTabs";
import { OptionFields } from "./OptionFields";
import { OutputPanel } from "./OutputPanel";
import {
  change,
  chooseLanguage,
  hasOptions,
  opened,
  own,
  program,
  showForeign,
  showOwn,
  unpack,
  type Mode,
} from "./program";
import { SaveDialog } from "./SaveDialog";
import { ShareDialog } from "./ShareDialog";
import { TestEditor, UnitTestEditor } from "./TestEditor";

export function RunPage() {
  const shared = route.value.query.get("program");
  useEffect(() => {
    if (shared) {
      void unpack(shared)
        .then(showForeign, () => refuse(texts.run.badLink))
        .finally(() => replace("#/run"));
    }
  }, [shared]);
  const known = languages.value;
  const { language, files } = program.value;
  useLayoutEffect(() => {
    const [first] = known ?? [];
    if (first && files.length === 0 && !shared) {
      chooseLanguage(known?.find(({ name }) => name === language) ?? first);
    }
  }, [known, language, shared]);
  if (files.length === 0) {
    return <Loading />;
  }
  return (
    <main class="run-page" id="content" onKeyDown={runByKey}>
      <h1 class="unseen">{texts.navigation.run}</h1>
      <EditorPanel />
      <InputPanel />
      <OutputPanel />
    </main>
  );
}

/** Runs the program from all fields. The editor and the terminal handle the keys themselves. */
function runByKey(event: KeyboardEvent): void {
  if (event.key === "Enter" && (event.ctrlKey || event.metaKey) && !event.defaultPrevented) {
    event.preventDefault();
    run();
  }
}

function EditorPanel() {
  const { language, files } = program.value;
  const [selected, select] = useState(files[0]?.name ?? "");
  const [isSharing, setSharing] = useState(false);
  const offered = (languages.value ?? []).filter((one) => one.offered || one.name === language);
  const options = offered.map(({ name, title }) => [name, title ?? name] as const);
  if (!options.some(([name]) => name === language)) {
    options.push([language, language]);
  }
  const file = files.find(({ name }) => name === selected) ?? files[0];
  const isRunning = execution.value !== undefined && !execution.value.isOver;
  // After an edit, the numbers of the lines may no longer be right.
  const job = file && ranFiles.value.includes(file) ? execution.value?.job.value : undefined;
  const marks = useMemo(() => job && errorLines(job, file?.name ?? ""), [job, file]);
  const edit = (content: string): void =>
    change({ files: files.map((one) => (one === file ? { ...one, content } : one)) });
  return (
    <section class="panel editor-panel" aria-label={texts.run.editor}>
      <header>
        <Select
          label={texts.run.language}
          value={language}
          options={options}
          onChange={(name) => {
            const chosen = offered.find((one) => one.name === name);
            if (chosen) {
              chooseLanguage(chosen);
              clear();
            }
          }}
        />
        <span class="grow" />
        <Button kind="quiet" icon="link" label={texts.run.share} onClick={() => setSharing(true)} />
        {isRunning ? (
          <Button icon="stop" label={texts.run.stop} onClick={stop} />
        ) : (
          <Button
            kind="primary"
            icon="play"
            label={texts.run.run}
            hint={texts.run.shortcut}
            onClick={run}
          />
        )}
      </header>
      {own.value && (
        <p class="own">
          <span>{texts.run.foreign}</span>
          <Button kind="quiet" icon="left" label={texts.run.showOwn} onClick={showOwn} />
        </p>
      )}
      <FileTabs selected={file?.name ?? ""} onSelect={select} />
      <EditorView
        label={texts.run.editor}
        name={file?.name ?? ""}
        language={language}
        version={`${opened.value} ${file?.name}`}
        text={file?.content ?? ""}
        marks={marks}
        onChange={edit}
        onRun={run}
      />
      {isSharing && <ShareDialog onClose={() => setSharing(false)} />}
    </section>
  );
}

const modes: readonly (readonly [Mode, string])[] = [
  ["input", texts.run.input],
  ["terminal", texts.run.terminal],
  ["tests", texts.run.tests],
  ["unit", texts.run.unit.title],
];

function InputPanel() {
  const { mode, stdin, problem } = program.value;
  const [isSaving, setSaving] = useState(false);
  return (
    <section class="panel input-panel" aria-label={texts.run.input}>
      <header>
        <Tabs
          label={texts.run.modes}
          tabs={modes}
          value={mode}
          panel="input"
          onChange={(chosen) => change({ mode: chosen })}
        />
        <span class="grow" />
        {(mode === "unit" || (mode === "tests" && !problem)) && (
          <Button label={texts.run.save.action} onClick={() => setSaving(true)} />
        )}
      </header>
      {isSaving && <SaveDialog onClose={() => setSaving(false)} />}
      <div class="scroll" id="input" role="tabpanel">
        {mode === "input" && (
          <textarea
            class="code"
            aria-label={texts.run.input}
            placeholder={texts.run.inputHint}
            spellcheck={false}
            rows={Math.min(stdin.split("\n").length + 1, 10)}
            value={stdin}
            onInput={(event) => change({ stdin: event.currentTarget.value })}
          />
        )}
        {mode === "terminal" && <p class="note">{texts.run.terminalHint}</p>}
        {mode === "tests" && <TestEditor />}
        {mode === "unit" && <UnitTestEditor />}
        {hasOptions(program.value) && <OptionFields />}
      </div>
    </section>
  );
}
