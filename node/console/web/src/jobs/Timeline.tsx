import { api, data, type Job } from "../api/client";
import { isEndUser } from "../api/session";
import { duration, time } from "../format";
import { texts } from "../texts";
import { usePoll } from "../ui/poll";

const phases = ["queued_ms", "overhead_ms", "compile_ms", "run_ms", "commit_ms"] as const;
/** Smallest share of the bar for a phase, in percent. */
const LEAST = 1.5;

/** Phases of a job in the order in which they happened, and its attempts. */
export function Timeline({ job }: { job: Job }) {
  const { timings, attempts, state } = job;
  const all = phases.map((name) => ({ name, ms: timings[name] ?? 0 }));
  const sum = all.reduce((total, { ms }) => total + ms, 0);
  const shown = all.filter(({ name, ms }) => ms > 0 || name === "run_ms");
  return (
    <section class="panel timeline" aria-label={texts.job.timeline}>
      {state === "finished" && (
        <ol class="phases">
          {shown.map(({ name, ms }) => (
            <li key={name} class={name} style={{ flexGrow: Math.max(ms / sum, LEAST / 100) }}>
              <span class="bar" />
              <span class="name">{texts.job.phases[name]}</span>
              <span class="value">{duration(ms)}</span>
            </li>
          ))}
        </ol>
      )}
      {state !== "finished" && job.waiting_for !== undefined && (
        <p class="note">{texts.job.waitingFor(job.waiting_for)}</p>
      )}
      {state === "queued" && job.queue_position !== undefined && (
        <p class="note">{texts.job.position(job.queue_position)}</p>
      )}
      {attempts > 0 && !isEndUser.value && <Attempts job={job} />}
    </section>
  );
}

function Attempts({ job: { id, attempts, state } }: { job: Job }) {
  const { value } = usePoll(
    (signal) => data(api.GET("/v1/jobs/{id}/attempts", { params: { path: { id } }, signal })),
    86_400_000,
    `${id} ${attempts} ${state}`,
  );
  return (
    <ol class="attempts">
      {value?.attempts.map(({ attempt, node, lost, started_at: started, ended_at: ended }) => (
        <li key={attempt} class={lost ? "lost" : ""}>
          <strong>{texts.job.attempt(attempt)}</strong>
          {node !== null && <span>{texts.job.onNode(node)}</span>}
          <span class="soft">
            {started &&
              (ended ? `${time(started)} – ${time(ended)}` : texts.job.since(time(started)))}
          </span>
          {lost && <span class="soft">{texts.job.lost}</span>}
        </li>
      ))}
    </ol>
  );
}
