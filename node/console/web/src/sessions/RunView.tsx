/** One run of a session: its code, output and results. */
import { useEffect, useRef, useState } from "preact/hooks";

import { api, data, type Session, type SessionRun } from "../api/client";
import { mayManage, maySubmit } from "../api/session";
import { uncoloured } from "../format";
import { href } from "../route";
import { Execution } from "../run/execution";
import { OutputView } from "../run/OutputView";
import { texts } from "../texts";
import { Button } from "../ui/controls";
import { Measures } from "../ui/Measures";
import { Menu } from "../ui/menu";
import { Notices } from "../ui/Notices";
import { NEVER, usePoll } from "../ui/poll";
import { Badge, JobBadge } from "../ui/status";
import { copy, LOOK, rewind, SAVE } from "./actions";
import { Changes } from "./Changes";
import { SHELL } from "./SessionTerminal";

const REFRESH = 1_000;
/** Pictures cannot run scripts. */
const IMAGES = ["image/png", "image/jpeg", "image/svg+xml"];
/** Longest document that browsers take from an address. */
const LONGEST_PAGE = 1_000_000;
/** Start of a pandas table, and its replacement. The page's policy forbids styles in a frame. */
const DATA_FRAME = '<table border="1" class="dataframe">';
const PLAIN_TABLE =
  '<font face="sans-serif" size=2><table rules=rows frame=void cellpadding=6 bordercolor=#d8dee4>';
/** Height of a row of that table, in pixels. */
const ROW = 29;

interface RunViewProps {
  session: Session;
  run: number;
  isLast: boolean;
  /** True while the editor waits for this run. */
  isAwaited: boolean;
  onChange: () => void;
  onEnd: () => void;
}

export function RunView(props: RunViewProps) {
  const { session, run: number, isLast, isAwaited, onChange, onEnd } = props;
  const { id } = session;
  const [isOver, setOver] = useState(false);
  const [isComparing, setComparing] = useState(false);
  const wasUnderWay = useRef(false);
  const path = { id, run: number };
  const {
    value: run,
    error,
    refresh,
  } = usePoll(
    (signal) =>
      data(api.GET("/v1/sessions/{id}/runs/{run}", { params: { path, query: LOOK }, signal })),
    isOver ? NEVER : REFRESH,
    `${id} ${number}`,
  );
  const hasEnded = run?.state === "finished";
  wasUnderWay.current ||= run !== undefined && !hasEnded;
  useEffect(() => setOver(hasEnded || error !== undefined), [hasEnded, error]);
  useEffect(() => {
    if (isOver && (isAwaited || wasUnderWay.current)) {
      wasUnderWay.current = false;
      onEnd();
    }
  }, [isOver, isAwaited]);
  const names = texts.sessions;
  const stop = (): Promise<void> =>
    data(api.DELETE("/v1/jobs/{id}", { params: { path: { id: run?.id ?? "" } } })).then(onChange);
  const isClosedShell = run?.source === SHELL && run.verdict === "cancelled";
  return (
    <section class="panel" aria-label={names.name(number)}>
      <header>
        <h2>{names.name(number)}</h2>
        {isClosedShell && <Badge tone="plain">{names.terminal.closed}</Badge>}
        {run && !isClosedShell && (
          <div class="result">
            <JobBadge {...run} />
            <Measures job={run} />
          </div>
        )}
        <span class="grow" />
        {run && !hasEnded && maySubmit.value && (
          <Button icon="stop" label={names.stop} onClick={stop} />
        )}
        {hasEnded && (
          <Menu
            label={names.actions(number)}
            items={[
              { label: names.changes.show, action: () => setComparing(true) },
              mayManage.value && {
                label: names.rewind,
                action: () => rewind(session, number).then(onChange),
              },
              mayManage.value && {
                label: names.copyFrom,
                action: () => copy(id, number),
              },
            ]}
          />
        )}
      </header>
      {error && <p class="note">{error.message}</p>}
      {run && <Content run={run} follows={isLast || isAwaited} onEnd={refresh} />}
      {isComparing && <Changes session={id} run={number} onClose={() => setComparing(false)} />}
    </section>
  );
}

/** Says what a run has done, unless its code shows that. */
function describe({ run, source, node, state }: SessionRun): string {
  const names = texts.sessions;
  if (source) {
    return source === SHELL ? names.terminal.opened : source === SAVE ? names.saved : "";
  }
  if (run === 0) {
    return names.created;
  }
  // A rewind needs no node.
  return node === null && state === "finished" ? names.rewound : names.noCode;
}

interface ContentProps {
  run: SessionRun;
  /** True if output is shown as it arrives. That takes one of a browser's six connections. */
  follows: boolean;
  onEnd: () => void;
}

function Content({ run, follows, onEnd }: ContentProps) {
  const names = texts.sessions;
  const { error, restored, not_saved: notSaved, results, ...job } = run;
  const isShell = job.source === SHELL;
  const about = describe(run);
  const { lost = [], changed = [], processes = [] } = restored ?? {};
  return (
    <>
      {about ? (
        <p class="note">{about}</p>
      ) : (
        <Text class="session-source" label={names.code} text={job.source ?? ""} />
      )}
      {!isShell &&
        (follows || job.state === "finished" ? (
          <Output job={job} onEnd={onEnd} />
        ) : (
          <p class="note">
            <a href={href(`jobs/${job.id}`)}>{names.follow}</a>
          </p>
        ))}
      {error && <Text class="stderr" label={names.error} text={error.traceback} />}
      {results.map((forms, place) => (
        <Result key={place} forms={forms} />
      ))}
      {lost.length > 0 && <p class="note">{names.lost(lost.join(", "))}</p>}
      {changed.length > 0 && <p class="note">{names.changed(changed.join(", "))}</p>}
      {processes.length > 0 && <p class="note">{names.ended(processes.join(", "))}</p>}
      {notSaved && !isShell && <p class="note">{names.notSaved(notSaved)}</p>}
      {run.limits_reached
        ?.filter(({ kind, host }) => kind !== "network" || host)
        .map(({ text }) => (
          <p key={text} class="note">
            {names.limitReached(text)}
          </p>
        ))}
      <Notices job={job} />
    </>
  );
}

function Text({ class: name, label, text }: { class: string; label: string; text: string }) {
  return (
    <pre class={`output ${name}`} tabIndex={0} aria-label={label}>
      {uncoloured(text)}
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
  const html = forms["text/html"] ?? "";
  const page = encodeURIComponent(html.replaceAll(DATA_FRAME, PLAIN_TABLE));
  if (page && page.length <= LONGEST_PAGE) {
    const source = `data:text/html;charset=utf-8,<!doctype html>${page}`;
    const rows = html.includes(DATA_FRAME) ? Math.min(html.split(/<tr|<p>/).length, 15) : 8;
    return (
      <iframe
        class="session-page"
        sandbox=""
        title={texts.sessions.result}
        src={source}
        height={rows * ROW}
      />
    );
  }
  return <Text class="stdout" label={texts.sessions.result} text={text} />;
}
