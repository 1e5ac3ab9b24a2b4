/** Page to write and run programs. */
import { useEffect, useLayoutEffect, useState } from "preact/hooks";

import { languages } from "../api/languages";
import { isEndUser, mayEditProblems } from "../api/session";
import { findProblem } from "../problems/reference";
import { replace, route } from "../route";
import { texts } from "../texts";
import { Button, Select, Tabs } from "../ui/controls";
import { DraftBar } from "../ui/DraftBar";
import { Loading } from "../ui/status";
import { clear, execution, forget, ranFiles, refuse, run, stop } from "./current";
import { describeFiles } from "./files";
import { FilesEditor } from "./FilesEditor";
import { FurtherFields } from "./FurtherFields";
import { InputField } from "./InputField";
import { OptionFields } from "./OptionFields";
import { OutputPanel } from "./OutputPanel";
import {
  change,
  chooseLanguage,
  program,
  showForeign,
  unpack,
  type Mode,
  type Program,
} from "./program";
import { hasOptions } from "./request";
import { SaveDialog } from "./SaveDialog";
import { ShareDialog } from "./ShareDialog";
import { TestEditor, UnitTestEditor } from "./TestEditor";

export function RunPage() {
  const shared = route.value.query.get("program");
  useEffect(() => {
    if (shared) {
      void unpack(shared)
        .then(openLink, () => refuse(texts.run.badLink))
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

function openLink(shared: Program): void {
  showForeign(shared);
  forget();
}

/** Runs the program from all fields. The editor and the terminal handle the keys themselves. */
function runByKey(event: KeyboardEvent): void {
  if (event.key === "Enter" && (event.ctrlKey || event.metaKey) && !event.defaultPrevented) {
    event.preventDefault();
    run();
  }
}

function EditorPanel() {
  const { language, files, mode, problem } = program.value;
  const [isSharing, setSharing] = useState(false);
  const offered = (languages.value ?? []).filter((one) => one.offered || one.name === language);
  const options = offered.map(({ name, title }) => [name, title ?? name] as const);
  if (!options.some(([name]) => name === language)) {
    options.push([language, language]);
  }
  const isRunning = execution.value !== undefined && !execution.value.isOver;
  const choose = async (name: string): Promise<void> => {
    const chosen = offered.find((one) => one.name === name);
    if (chosen) {
      chooseLanguage(chosen, mode === "tests" && problem ? await findProblem(problem) : undefined);
      clear();
    }
  };
  return (
    <section class="panel editor-panel" aria-label={texts.run.editor}>
      <header>
        <Select
          label={texts.run.language}
          value={language}
          options={options}
          onChange={(name) => void choose(name)}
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
      <DraftBar draft={program} describe={({ files }) => describeFiles(files)} />
      <FilesEditor
        language={language}
        files={files}
        version={program.replacements.value}
        job={execution.value?.job.value}
        ranFiles={ranFiles.value}
        hasUnitTests={mode === "unit"}
        onChange={(edited) => change({ files: edited })}
        onRemove={(others) => program.replace({ ...program.value, files: others })}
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
  const { mode, problem } = program.value;
  const [isSaving, setSaving] = useState(false);
  return (
    <section class="panel input-panel" aria-label={texts.run.input}>
      <header>
        <Tabs
          label={texts.run.modes}
          tabs={modes.filter(([name]) => name !== "unit" || !isEndUser.value)}
          value={mode}
          panel="input"
          onChange={(chosen) => change({ mode: chosen })}
        />
        <span class="grow" />
        {mayEditProblems.value && (mode === "unit" || (mode === "tests" && !problem)) && (
          <Button label={texts.run.save.action} onClick={() => setSaving(true)} />
        )}
      </header>
      {isSaving && <SaveDialog onClose={() => setSaving(false)} />}
      <div class="scroll" id="input" role="tabpanel">
        <FurtherFields />
        {mode === "input" && <InputField />}
        {mode === "terminal" && <p class="note">{texts.run.terminalHint}</p>}
        {mode === "tests" && <TestEditor />}
        {mode === "unit" && <UnitTestEditor />}
        {hasOptions(program.value) && <OptionFields />}
      </div>
    </section>
  );
}
