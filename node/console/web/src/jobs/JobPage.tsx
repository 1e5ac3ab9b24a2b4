/** One job: its timeline, output, tests, files and program. */
import { useEffect, useState } from "preact/hooks";

import { api, ApiError, data, messageOf, type Job } from "../api/client";
import { readJob } from "../api/jobs";
import { titleOf } from "../api/languages";
import { maySubmit } from "../api/session";
import { fullTime, sentence, visible } from "../format";
import { patched } from "../json";
import { callsOf } from "../problems/signature";
import { go, href } from "../route";
import { execution } from "../run/current";
import { Execution, submit } from "../run/execution";
import { programOf } from "../run/files";
import { open } from "../run/opening";
import { CompilerOutput } from "../run/OutputPanel";
import { OutputView } from "../run/OutputView";
import { quoted } from "../run/words";
import { texts } from "../texts";
import { Button, CopyButton } from "../ui/controls";
import { Question } from "../ui/dialog";
import { FileList } from "../ui/FileList";
import { Measures } from "../ui/Measures";
import { Notices } from "../ui/Notices";
import { usePoll } from "../ui/poll";
import { Empty, JobBadge, Loading } from "../ui/status";
import { TestResults } from "../ui/TestResults";
import { Timeline } from "./Timeline";

const REFRESH = 1_000;
/** Interval for a finished job, which does not change. */
const NEVER = 86_400_000;

export function JobPage({ id }: { id: string }) {
  const [isOver, setOver] = useState(false);
  const read = (signal: AbortSignal) => readJob(id, signal);
  const { value: job, error, refresh } = usePoll(read, isOver ? NEVER : REFRESH, id);
  useEffect(() => setOver(job?.state === "finished"), [job?.state]);
  return (
    <main class="page" id="content">
      <a class="back" href="#/jobs">
        {texts.job.back}
      </a>
      {error instanceof ApiError && <Empty>{error.message}</Empty>}
      {!job && !error && <Loading />}
      {job && <Details job={job} onChange={refresh} />}
    </main>
  );
}

function Details({ job, onChange }: { job: Job; onChange: () => void }) {
  const [isCancelling, setCancelling] = useState(false);
  const [problem, setProblem] = useState("");
  // A run from the console must not change the scores or the usage of an end user.
  const submission = job.submission && patched(job.submission, { end_user: null });
  // The verdict and the test cases say the same.
  const isNews = job.verdict !== "cancelled" && job.tests.length === 0;
  const message = isNews && job.message && sentence(job.message);
  const again = async (): Promise<void> => {
    if (!submission) {
      return;
    }
    try {
      go(href(`jobs/${await submit(submission)}`));
    } catch (error) {
      setProblem(messageOf(error));
    }
  };
  const edit = (): void => {
    open(submission ?? programOf(job));
    execution.value = undefined;
    go("#/run");
  };
  return (
    <>
      <header class="page-head job-head">
        <div>
          <h1>{titleOf(job.language)}</h1>
          <div class="result">
            <JobBadge {...job} />
            <Measures job={job} showsSlowest />
          </div>
        </div>
        {maySubmit.value && (
          <div class="row">
            {job.state === "finished" ? (
              submission && (
                <Button icon="again" label={texts.job.again} onClick={() => void again()} />
              )
            ) : (
              <Button icon="stop" label={texts.job.cancel} onClick={() => setCancelling(true)} />
            )}
            <Button icon="edit" label={texts.job.edit} onClick={edit} />
          </div>
        )}
      </header>
      {problem && (
        <p class="error" role="alert">
          {problem}
        </p>
      )}
      {message && <p class="message">{message}</p>}
      {isNews && <Notices job={job} />}
      <Timeline job={job} />
      <div class="columns">
        <div>
          <Result job={job} />
          <Program job={job} />
        </div>
        <Facts job={job} />
      </div>
      {isCancelling && (
        <Question
          title={texts.job.cancel}
          about={texts.job.cancelQuestion}
          action={texts.job.cancel}
          isDangerous
          onConfirm={async () => {
            await data(api.DELETE("/v1/jobs/{id}", { params: { path: { id: job.id } } }));
            onChange();
          }}
          onClose={() => setCancelling(false)}
        />
      )}
    </>
  );
}

/** Output of the job. While it runs, it is followed. */
function Result({ job }: { job: Job }) {
  const [followed, setFollowed] = useState<Execution>();
  const isInteractive = job.submission?.interactive ?? false;
  useEffect(() => {
    const started = Execution.resume(job.id, isInteractive);
    setFollowed(started);
    return () => started.leave();
  }, [job.id]);
  const hasOutput = (followed?.output.blocks.value.length ?? 0) > 0;
  return (
    <>
      {job.compile && (job.compile.stdout || job.compile.stderr) && (
        <section class="panel padded">
          <CompilerOutput job={job} />
        </section>
      )}
      {job.tests.length > 0 ? (
        <section class="panel">
          <header>
            <h2>{texts.job.tests}</h2>
          </header>
          <TestResults job={job} calls={callsOf(job.submission)} />
        </section>
      ) : (
        <section class="panel">
          <header>
            <h2>{texts.job.output}</h2>
          </header>
          {followed && hasOutput ? (
            <>
              <OutputView output={followed.output} />
              {(job.truncated.stdout || job.truncated.stderr) && (
                <p class="note">{texts.run.truncated}</p>
              )}
            </>
          ) : (
            <p class="note">{job.state === "finished" ? texts.run.silent : texts.job.noOutput}</p>
          )}
        </section>
      )}
      {job.files.some(({ missing }) => !missing) && (
        <section class="panel">
          <header>
            <h2>{texts.files.title}</h2>
          </header>
          <FileList files={job.files} />
        </section>
      )}
    </>
  );
}

function Program({ job }: { job: Job }) {
  const { files, stdin } = job.submission ?? programOf(job);
  return (
    <>
      {files?.map(({ name, content }) => (
        <section class="panel" key={name}>
          <header>
            <h2 class="code">{name}</h2>
            <span class="grow" />
            <CopyButton text={content ?? ""} />
          </header>
          <pre class="output" tabIndex={0} aria-label={name}>
            {visible(content ?? "")}
          </pre>
        </section>
      ))}
      {stdin && (
        <section class="panel">
          <header>
            <h2>{texts.job.stdin}</h2>
          </header>
          <pre class="output" tabIndex={0} aria-label={texts.job.stdin}>
            {visible(stdin)}
          </pre>
        </section>
      )}
    </>
  );
}

function Facts({ job }: { job: Job }) {
  const facts: [string, string | undefined | null][] = [
    [texts.job.id, job.id],
    [texts.jobs.owner, job.owner],
    [texts.jobs.end_user, job.end_user],
    [texts.run.options.environment, job.environment],
    [texts.jobs.priority, texts.priorities[job.priority]],
    [texts.jobs.labels, job.labels.join(", ")],
    [job.samples_only ? texts.job.samples : texts.job.problem, job.problem],
    [texts.job.args, job.submission?.args?.map(quoted).join(" ")],
    [texts.job.submitted, fullTime(job.submitted_at)],
    [texts.job.finished, job.finished_at && fullTime(job.finished_at)],
  ];
  return (
    <section class="panel facts">
      <header>
        <h2>{texts.job.details}</h2>
      </header>
      <dl>
        {facts.map(
          ([name, value]) =>
            value && (
              <div key={name}>
                <dt>{name}</dt>
                <dd>{value}</dd>
              </div>
            ),
        )}
      </dl>
    </section>
  );
}
