/** The processes of a session, and the resources that it uses. */
import { useState } from "preact/hooks";

import { api, data, type Processes } from "../api/client";
import { maySubmit } from "../api/session";
import { duration, size, visible } from "../format";
import { texts } from "../texts";
import { Button } from "../ui/controls";
import type { Polled } from "../ui/poll";

interface SessionProcessesProps {
  session: string;
  polled: Polled<Processes>;
  onChange: () => void;
}

export function SessionProcesses({
  session: id,
  polled: { value, error },
  onChange,
}: SessionProcessesProps) {
  const names = texts.sessions.processes;
  // The process that was last asked to end. The next click kills it.
  const [asked, setAsked] = useState<number>();
  const stop = async (pid: number): Promise<void> => {
    const params = { path: { id, pid }, query: { signal: pid === asked ? "KILL" : "TERM" } };
    setAsked(pid === asked ? undefined : pid);
    await data(api.DELETE("/v1/sessions/{id}/processes/{pid}", { params }));
    onChange();
  };
  return (
    <section class="panel session-processes" aria-label={names.title}>
      <header>
        <h2 class="grow">{names.title}</h2>
        {value && value.memory_kb > 0 && (
          <small class="soft">{names.usage(size(value.memory_kb), size(value.disk_kb))}</small>
        )}
      </header>
      {error && <p class="note">{error.message}</p>}
      {value?.processes.length === 0 && <p class="note">{names.empty}</p>}
      <ul>
        {value?.processes.map(({ pid, run, command, cpu_ms: cpu, memory_kb: memory }) => (
          <li key={pid}>
            <div class="grow">
              <p class="code" title={command}>
                {visible(command)}
              </p>
              <small class="soft">{names.about(pid, run, duration(cpu), size(memory))}</small>
            </div>
            {maySubmit.value && (
              <Button
                label={pid === asked ? names.kill : texts.sessions.stop}
                onClick={() => stop(pid)}
              />
            )}
          </li>
        ))}
      </ul>
    </section>
  );
}
