/** One run of a session: its code, output and results. */
import { useEffect, useState } from "preact/hooks";

import { api, data, type SessionRun } from "../api/client";
import { maySubmit } from "../api/session";
import { visible } from "../format";
import { Execution } from "../run/execution";
import { OutputView } from "../run/OutputView";
import { texts } from "../texts";
import { Button } from "../ui/controls";
import { Icon } from "../ui/icons";
import { Measures } from "../ui/Measures";
import { Popup } from "../ui/menu";
import { usePoll } from "../ui/poll";
import { JobBadge } from "../ui/status";
import { copy, type Act } from "./actions";

const REFRESH = 1_000;
/** Interval for a finished run, which does not change. */
const NEVER = 86_400_000;
/** Pictures cannot run scripts. */
const IMAGES = ["image/png", "image/jpeg", "image/svg+xml"];
/** Longest document that browsers take from an address. */
const LONGEST_PAGE = 1_000_000;

interface RunViewProps {
  session: string;
  run: number;
  isLast: boolean;
  isBusy: boolean;
  act: Act;
}

export function RunView({ session: id, run: number, isLast, isBusy, act }: RunViewProps) {
  const [isOver, setOver] = useState(false);
  const path = { id, run: number };
  const {
    value: run,
    error,
    refresh,
  } = usePoll(
    (signal) => data(api.GET("/v1/sessions/{id}/runs/{run}", { params: { path }, signal })),
    isOver ? NEVER : REFRESH,
    `${id} ${number}`,
  );
  const hasEnded = run?.state === "finished";
  useEffect(() => {
    setOver(hasEnded || error !== undefined);
    if (hasEnded && isLast && isBusy) {
      // The session is free again.
      void act(() => Promise.resolve());
    }
  }, [hasEnded, error]);
  const names = texts.sessions;
  const stop = (): Promise<unknown> =>
    data(api.DELETE("/v1/jobs/{id}", { params: { path: { id: run?.id ?? "" } } }));
  const rewind = (): Promise<unknown> => {
    const request = { params: { path: { id } }, body: { to: number } };
    return data(api.POST("/v1/sessions/{id}/rewind", request));
  };
  return (
    <section class="panel" aria-label={names.name(number)}>
      <header>
        <h2>{names.name(number)}</h2>
        {run && (
          <div class="result">
            <JobBadge state={run.state} verdict={run.verdict} />
            <Measures job={run} />
          </div>
        )}
        <span class="grow" />
        {run && !hasEnded && maySubmit.value && (
          <Button icon="stop" label={names.stop} onClick={() => void act(stop)} />
        )}
        {hasEnded && !isBusy && maySubmit.value && (
          <Popup
            class="button quiet short"
            label={names.actions(number)}
            button={<Icon name="more" />}
          >
            {(close) => (
              <div class="menu">
                {!isLast && (
                  <button
                    type="button"
                    onClick={() => {
                      close();
                      void act(rewind);
                    }}
                  >
                    {names.rewind}
                  </button>
                )}
                <button
                  type="button"
                  onClick={() => {
                    close();
                    void act(() => copy(id, number));
                  }}
                >
                  {names.copyFrom}
                </button>
              </div>
            )}
          </Popup>
        )}
      </header>
      {error && <p class="note">{error.message}</p>}
      {run && <Content run={run} onEnd={refresh} />}
    </section>
  );
}

interface ContentProps {
  run: SessionRun;
  onEnd: () => void;
}

function Content({ run, onEnd }: ContentProps) {
  const names = texts.sessions;
  const { error, restored, not_saved: notSaved, results, ...job } = run;
  const about = run.run === 0 ? names.created : names.noCode;
  const { lost = [], changed = [], processes = [] } = restored ?? {};
  return (
    <>
      {job.source ? (
        <Text class="session-source" label={names.code} text={job.source} />
      ) : (
        <p class="note">{about}</p>
      )}
      <Output job={job} onEnd={onEnd} />
      {error && <Text class="stderr" label={names.error} text={error.traceback} />}
      {results.map((forms, place) => (
        <Result key={place} forms={forms} />
      ))}
      {lost.length > 0 && <p class="note">{names.lost(lost.join(", "))}</p>}
      {changed.length > 0 && <p class="note">{names.changed(changed.join(", "))}</p>}
      {processes.length > 0 && <p class="note">{names.ended(processes.join(", "))}</p>}
      {notSaved && <p class="note">{names.notSaved(notSaved)}</p>}
    </>
  );
}

function Text({ class: name, label, text }: { class: string; label: string; text: string }) {
  return (
    <pre class={`output ${name}`} tabIndex={0} aria-label={label}>
      {visible(text)}
    </pre>
  );
}

/** What a run has printed. One that is under way is followed. */
function Output({
  job,
  onEnd,
}: {
  job: Omit<SessionRun, "error" | "restored" | "results">;
  onEnd: () => void;
}) {
  const [followed, setFollowed] = useState<Execution>();
  useEffect(() => {
    if (job.state === "finished") {
      return;
    }
    const started = Execution.resume(job.id, false);
    setFollowed(started);
    return () => started.leave();
  }, [job.id]);
  const isOver = followed?.isOver;
  useEffect(() => {
    if (isOver) {
      onEnd();
    }
  }, [isOver]);
  if (followed) {
    return followed.output.blocks.value.length > 0 ? <OutputView output={followed.output} /> : null;
  }
  return (
    <>
      {job.stdout && <Text class="stdout" label={texts.streams.stdout} text={job.stdout} />}
      {job.stderr && <Text class="stderr" label={texts.streams.stderr} text={job.stderr} />}
    </>
  );
}

/** A value, plot or table. Its HTML comes from a program, so it gets no scripts and no origin. */
function Result({ forms }: { forms: Record<string, string> }) {
  const text = forms["text/plain"] ?? "";
  const image = IMAGES.find((type) => forms[type]);
  if (image) {
    const content = forms[image] ?? "";
    const isText = image === "image/svg+xml";
    const encoded = isText ? `charset=utf-8,${encodeURIComponent(content)}` : `base64,${content}`;
    return <img class="session-image" src={`data:${image};${encoded}`} alt={text} />;
  }
  const page = forms["text/html"] && encodeURIComponent(forms["text/html"]);
  if (page && page.length <= LONGEST_PAGE) {
    const source = `data:text/html;charset=utf-8,${page}`;
    return <iframe class="session-page" sandbox="" title={texts.sessions.result} src={source} />;
  }
  return <Text class="stdout" label={texts.sessions.result} text={text} />;
}
