/** Page to solve a problem: its statement beside an editor, with cases and results under that. */
import { useEffect, useMemo, useState } from "preact/hooks";

import type { Language, StoredProblem } from "../api/client";
import { languages } from "../api/languages";
import type { Draft } from "../drafts";
import { readProblem, referenceOf } from "../problems/reference";
import { firstLanguage, languagesOf, starterOf } from "../problems/starters";
import { route } from "../route";
import { describeFiles } from "../run/files";
import { FilesEditor } from "../run/FilesEditor";
import { texts } from "../texts";
import { Button, Select } from "../ui/controls";
import { DraftBar } from "../ui/DraftBar";
import { usePoll } from "../ui/poll";
import { Empty, Loading } from "../ui/status";
import { startRun, startSubmission, type Attempt } from "./attempt";
import { Divider, share } from "./Divider";
import { chooseLanguage, preferredLanguage, withFiles, workOn, type Work } from "./drafts";
import { TaskPanel } from "./TaskPanel";
import { TestPanel } from "./TestPanel";

const REFRESH = 60_000;

/** The latest attempt. It goes on while other pages are shown. */
let latest: { work: Draft<Work>; attempt: Attempt } | undefined;

export function SolvePage({ name }: { name: string }) {
  const owner = route.value.query.get("owner");
  const key = `${name} ${owner}`;
  const { value: problem, error } = usePoll(
    (signal) => readProblem(name, owner, signal),
    REFRESH,
    key,
  );
  if (!problem || !languages.value) {
    return <main id="content">{error ? <Empty>{error.message}</Empty> : <Loading />}</main>;
  }

  const work = workOn(referenceOf(problem));
  const language =
    languages.value.find((known) => known.name === work.value.language) ??
    firstLanguage(problem, preferredLanguage());
  return language ? (
    <Workspace key={key} problem={problem} work={work} language={language} />
  ) : (
    <main id="content">
      <Empty>{texts.solve.noLanguage}</Empty>
    </main>
  );
}

interface WorkspaceProps {
  problem: StoredProblem;
  work: Draft<Work>;
  language: Language;
}

function Workspace({ problem, work, language }: WorkspaceProps) {
  const starter = useMemo(() => starterOf(problem, language), [problem.version, language.name]);
  const files = work.value.files[language.name] ?? starter;
  // A draft can be in a language that the problem no longer permits.
  const choices = [...new Set([...languagesOf(problem), language])];

  const [attempt, setAttempt] = useState(latest?.work === work ? latest.attempt : undefined);
  useEffect(() => {
    latest = attempt && { work, attempt };
  }, [attempt]);
  const executions = attempt?.parts.map(({ execution }) => execution) ?? [];
  const isBusy = executions.some(({ isOver }) => !isOver);
  const jobs = executions.map(({ job }) => job.value);

  const request = { problem: referenceOf(problem), language: language.name, files };
  const run = (): void => {
    if (!isBusy) {
      setAttempt({ files, parts: startRun(request, problem, work.value.cases) });
    }
  };
  const submit = (): void => {
    if (!isBusy) {
      setAttempt({ files, parts: startSubmission(request) });
    }
  };
  const startByKey = (event: KeyboardEvent): void => {
    if (event.key === "Enter" && (event.ctrlKey || event.metaKey) && !event.defaultPrevented) {
      event.preventDefault();
      (event.shiftKey ? submit : run)();
    }
  };

  const names = texts.solve;
  return (
    <main
      class="solve-page"
      id="content"
      style={{ "--share": `${share.value}%` }}
      onKeyDown={startByKey}
    >
      <TaskPanel problem={problem} work={work} isBusy={isBusy} />
      <Divider />
      <section class="panel editor-panel" aria-label={texts.run.editor}>
        <header>
          <Select
            label={texts.run.language}
            value={language.name}
            options={choices.map(({ name, title }) => [name, title ?? name] as const)}
            onChange={(name) => chooseLanguage(work, name)}
          />
          <Button
            kind="quiet"
            icon="again"
            label={names.reset}
            short
            onClick={() => work.replace(withFiles(work, language.name))}
          />
          <span class="grow" />
          <Button
            icon="play"
            label={texts.run.run}
            hint={names.runHint}
            isBusy={isBusy}
            onClick={run}
          />
          <Button
            kind="primary"
            label={names.submit}
            hint={names.submitHint}
            isBusy={isBusy}
            onClick={submit}
          />
        </header>
        <DraftBar draft={work} describe={(own) => describeFiles(own.files[own.language])} />
        <FilesEditor
          language={language.name}
          files={files}
          version={work.replacements.value + problem.version}
          job={jobs.find((job) => job && job.verdict !== "accepted")}
          ranFiles={attempt?.files ?? []}
          onChange={(edited) => work.set(withFiles(work, language.name, edited))}
          onRemove={(others) => work.replace(withFiles(work, language.name, others))}
          onRun={run}
        />
      </section>
      <TestPanel problem={problem} work={work} attempt={attempt} isBusy={isBusy} />
    </main>
  );
}
