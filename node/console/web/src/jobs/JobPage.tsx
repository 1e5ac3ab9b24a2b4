/** One job: its timeline, output, tests, files and program. */
import { useEffect, useState } from "preact/hooks";

import { api, data, type Job } from "../api/client";
import { readJob } from "../api/jobs";
import { titleOf } from "../api/languages";
import { maySubmit } from "../api/session";
import { StoredNote } from "../files/StoredNote";
import { fullTime, sentence, visible } from "../format";
import { patched } from "../json";
import { callsOf } from "../problems/signature";
import { go, href } from "../route";
import { forget, run } from "../run/current";
import { Execution, submit } from "../run/execution";
import { filesOf, programOf, type SourceFile } from "../run/files";
import { open } from "../run/opening";
import { CompilerOutput } from "../run/OutputPanel";
import { OutputView } from "../run/OutputView";
import { quoted } from "../run/words";
import { texts } from "../texts";
import { Button, CopyButton } from "../ui/controls";
import { FileList } from "../ui/FileList";
import { Measures } from "../ui/Measures";
import { Notices } from "../ui/Notices";
import { usePoll } from "../ui/poll";
import { Empty, JobBadge, Loading } from "../ui/status";
import { TestResults } from "../ui/TestResults";
import { confirmLoss } from "../ui/write";
import { jobsLink } from "./JobsPage";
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
      <a class="back" href={jobsLink()}>
        {texts.job.back}
      </a>
      {error && <Empty>{error.message}</Empty>}
      {!job && !error && <Loading />}
      {job && <Details job={job} onChange={refresh} />}
    </main>
  );
}

function Details({ job, onChange }: { job: Job; onChange: () => void }) {
  // A run from the console must not change the scores or the usage of an end user.
  const submission = job.submission && patched(job.submission, { end_user: null });
  // The verdict and the test cases say the same.
  const isNews = job.verdict !== "cancelled" && job.tests.length === 0;
  const message = isNews && job.message && sentence(job.message);
  const edit = (): void => {
    open(submission ?? programOf(job));
    forget();
    go("#/run");
  };
  const again = async (): Promise<void> => {
    if (submission?.interactive) {
      // Only the Run page has a terminal.
      edit();
      run();
    } else if (submission) {
      go(href(`jobs/${await submit(submission)}`));
    }
  };
  const cancel = async (): Promise<void> => {
    await confirmLoss({ ...texts.job.cancelling, owner: job.owner, endUser: job.end_user }, () =>
      data(api.DELETE("/v1/jobs/{id}", { params: { path: { id: job.id } } })),
    );
    onChange();
  };
  return (
    <>
      <header class="page-head job-head">
        <div>
          <h1>{titleOf(job.language)}</h1>
          <div class="result">
            <JobBadge {...job} />
            <Measures job={job} showsSlowest />
            {job.replaced_by && (
              <a href={href(`jobs/${job.replaced_by.id}`)}>{texts.job.replaced}</a>
            )}
          </div>
        </div>
        {maySubmit.value && (
          <div class="row">
            {job.state === "finished" ? (
              submission && <Button icon="again" label={texts.job.again} onClick={again} />
            ) : (
              <Button icon="stop" label={texts.job.cancel} onClick={cancel} />
            )}
            <Button icon="edit" label={texts.job.edit} onClick={edit} />
          </div>
        )}
      </header>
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
  const request = job.submission ?? programOf(job);
  const { stdin, stdin_base64: binary, stdin_sha256: stored } = request;
  const name = texts.job.stdin;
  const input = filesOf([{ name, content: stdin, content_base64: binary, sha256: stored }]);
  return (
    <>
      {filesOf(request.files).map((file) => (
        <FilePanel key={file.name} file={file} />
      ))}
      {(stdin || binary || stored) && input[0] && <FilePanel file={input[0]} isInput />}
    </>
  );
}

function FilePanel({ file, isInput = false }: { file: SourceFile; isInput?: boolean }) {
  const { name, content, content_base64: binary, sha256 } = file;
  return (
    <section class="panel">
      <header>
        <h2 class={isInput ? "grow" : "code grow"}>{name}</h2>
        {content && <CopyButton text={content} />}
      </header>
      {sha256 && <StoredNote sha256={sha256} {...(!isInput && { name })} />}
      {binary && <p class="note">{texts.problems.tests.binary}</p>}
      {!sha256 && !binary && (
        <pre class="output" tabIndex={0} aria-label={name}>
          {visible(content ?? "")}
        </pre>
      )}
    </section>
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
