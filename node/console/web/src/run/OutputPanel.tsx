import { useEffect, useRef } from "preact/hooks";

import type { Job } from "../api/client";
import { sentence, uncoloured } from "../format";
import { callsOf } from "../problems/signature";
import { href } from "../route";
import { texts } from "../texts";
import { Button } from "../ui/controls";
import { FileList } from "../ui/FileList";
import { Measures } from "../ui/Measures";
import { Notices } from "../ui/Notices";
import { Badge, JobBadge } from "../ui/status";
import { isUnchecked, TestResults } from "../ui/TestResults";
import { execution, run, terminalSize } from "./current";
import type { Execution } from "./execution";
import { OutputView } from "./OutputView";
import { change, program } from "./program";
import { TerminalPane } from "./TerminalPane";

/** Result of the latest run. */
export function OutputPanel() {
  const current = execution.value;
  const isTerminal = program.value.mode === "terminal";
  const panel = useRef<HTMLElement>(null);
  const shown = useRef(current);
  useEffect(() => {
    // On a phone, the panel is below the editor.
    if (current !== shown.current) {
      panel.current?.scrollIntoView({ block: "nearest" });
    }
    shown.current = current;
  }, [current]);
  return (
    <section class="panel output-panel" aria-label={texts.run.output} ref={panel}>
      <header>
        <h2 class={current ? "unseen" : ""}>{texts.run.output}</h2>
        <div class="result" role="status">
          {current && <Status execution={current} />}
        </div>
        <span class="grow" />
        {current?.id.value && (
          <a class="button quiet" href={href(`jobs/${current.id.value}`)}>
            {texts.run.openJob}
          </a>
        )}
      </header>
      {isTerminal ? (
        <>
          <TerminalPane
            job={current?.isInteractive ? current.id.value : undefined}
            onResize={(size) => {
              terminalSize.value = size;
            }}
          />
          {current?.isInteractive && <Problem execution={current} />}
          {current?.isInteractive && current.job.value && (
            <div class="terminal-notes">
              <CompilerOutput job={current.job.value} />
              <JobNotes job={current.job.value} hasOutput />
            </div>
          )}
        </>
      ) : (
        <div class="scroll">
          {current && !current.isInteractive ? (
            <Result execution={current} />
          ) : (
            <p class="note">{texts.run.empty}</p>
          )}
        </div>
      )}
    </section>
  );
}

export function Status({ execution: current }: { execution: Execution }) {
  const job = current.job.value;
  const state = current.state.value;
  if (job) {
    return (
      <>
        <JobBadge {...job} {...(isUnchecked(job) && { tests_total: null })} />
        <Measures job={job} />
      </>
    );
  }
  if (current.waitingFor.value && state !== "failed") {
    return <Badge tone="plain">{texts.job.waitingFor(current.waitingFor.value)}</Badge>;
  }
  switch (state) {
    case "sending":
      return <Badge tone="plain">{texts.run.sending}</Badge>;
    case "queued":
      return <Badge tone="plain">{texts.run.queued}</Badge>;
    case "failed":
      return <Badge tone="bad">{texts.run.notRun}</Badge>;
    default:
      return (
        <>
          <Badge tone="busy">{texts.run.running}</Badge>
          {current.tested.value > 0 && <span>{texts.run.tested(current.tested.value)}</span>}
        </>
      );
  }
}

function Problem({ execution: current }: { execution: Execution }) {
  const job = current.job.value;
  const lost = job?.verdict === "internal_error" && texts.run.lostTerminal;
  const problem = current.problem.value || lost;
  return problem ? (
    <p class="note error" role="alert">
      {problem}
    </p>
  ) : null;
}

function Result({ execution: current }: { execution: Execution }) {
  const job = current.job.value;
  const hasOutput = current.output.blocks.value.length > 0;
  if (job && job.tests.length > 0) {
    return (
      <>
        <CompilerOutput job={job} />
        <TestResults job={job} calls={callsOf(job.submission)} />
      </>
    );
  }
  return (
    <>
      <Problem execution={current} />
      {job && <InputHint job={job} />}
      {job && <CompilerOutput job={job} />}
      {hasOutput && <OutputView output={current.output} />}
      {job && <JobNotes job={job} hasOutput={hasOutput} />}
      {job && <FileList files={job.files} />}
    </>
  );
}

/** Errors of Python, Ruby and Java at the end of the input. */
const END_OF_INPUT =
  /EOFError: EOF when reading a line|\(EOFError\)|NoSuchElementException.{0,20}\n.*Scanner/;

function InputHint({ job: { verdict, stderr } }: { job: Job }) {
  if (
    program.value.mode !== "input" ||
    verdict !== "runtime_error" ||
    !END_OF_INPUT.test(stderr ?? "")
  ) {
    return null;
  }
  const runInTerminal = (): void => {
    change({ mode: "terminal" });
    run();
  };
  return (
    <p class="warning row">
      {texts.run.endOfInput}
      <Button label={texts.run.inTerminal} onClick={runInTerminal} />
    </p>
  );
}

/** Messages of the compiler, if there are any. */
export function CompilerOutput({ job: { compile } }: { job: Partial<Pick<Job, "compile">> }) {
  const text = `${compile?.stdout ?? ""}${compile?.stderr ?? ""}`;
  return text ? (
    <section class="compiler">
      <h3>{texts.run.compiler}</h3>
      <pre class="output" tabIndex={0} aria-label={texts.run.compiler}>
        <span class="stderr">{uncoloured(text)}</span>
      </pre>
    </section>
  ) : null;
}

function JobNotes({ job, hasOutput }: { job: Job; hasOutput: boolean }) {
  const { message, truncated, verdict } = job;
  const hasFiles = job.files.some(({ missing }) => !missing);
  const isSilent = !hasOutput && !hasFiles && verdict === "accepted";
  return (
    <>
      {(truncated.stdout || truncated.stderr) && <p class="note">{texts.run.truncated}</p>}
      {isSilent && <p class="note">{texts.run.silent}</p>}
      {message && verdict !== "accepted" && <p class="note">{sentence(message)}</p>}
      <Notices job={job} />
    </>
  );
}
