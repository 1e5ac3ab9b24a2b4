/** A shell in a session. It lasts as long as its panel. */
import { useEffect, useRef, useState } from "preact/hooks";

import type { Size } from "../api/attach";
import { api, data, type SessionRun } from "../api/client";
import { messageOf } from "../api/errors";
import { TerminalPane } from "../run/TerminalPane";
import { texts } from "../texts";
import { Button } from "../ui/controls";
import { usePoll } from "../ui/poll";

/** Command that starts Bash, or `sh` in an image without it. */
export const SHELL = 'exec "${BASH:-sh}"';
const REFRESH = 2_000;

interface SessionTerminalProps {
  session: string;
  onChange: () => void;
  onClose: () => void;
}

export function SessionTerminal({ session: id, onChange, onClose }: SessionTerminalProps) {
  const names = texts.sessions.terminal;
  const started = useRef<Promise<SessionRun>>(undefined);
  const [job, setJob] = useState<string>();
  const [ending, setEnding] = useState("");
  // The shell starts when the size of its terminal is known.
  const start = (terminal: Size): void => {
    if (started.current) {
      return;
    }
    const params = { path: { id }, query: { wait: 0 } };
    const body = { command: SHELL, background: true, terminal };
    started.current = data(api.POST("/v1/sessions/{id}/runs", { params, body }));
    started.current
      .then(
        (run) => setJob(run.id),
        (error) => setEnding(messageOf(error)),
      )
      .finally(onChange);
  };
  useEffect(() => {
    const stop = (): void => {
      started.current
        ?.then((run) =>
          api.DELETE("/v1/jobs/{id}", { params: { path: { id: run.id } }, keepalive: true }),
        )
        // A shell that goes on stays in the list of processes.
        .catch(() => undefined);
    };
    addEventListener("pagehide", stop);
    return () => {
      removeEventListener("pagehide", stop);
      stop();
    };
  }, []);
  usePoll(async (signal) => {
    if (job && !ending) {
      const { state, message } = await data(
        api.GET("/v1/jobs/{id}", { params: { path: { id: job } }, signal }),
      );
      setEnding(state === "finished" ? names.ended(message) : "");
    }
  }, REFRESH);
  return (
    <section class="panel session-terminal" aria-label={names.title}>
      <header>
        <h2>{names.title}</h2>
        <span class="grow soft" role="status">
          {ending}
        </span>
        <Button kind="quiet" icon="close" label={names.close} short onClick={onClose} />
      </header>
      <TerminalPane job={job} onResize={start} />
    </section>
  );
}
