import type { Job, JobSummary } from "../api/client";
import { duration, size } from "../format";
import { texts } from "../texts";

interface MeasuresProps {
  job: Job | JobSummary;
  /** True to add the times of the slowest case to the runtime of all. */
  showsSlowest?: boolean;
}

/** What a job has used, and how its program ended. */
export function Measures({ job, showsSlowest = false }: MeasuresProps) {
  if (job.verdict === "compile_error") {
    return null;
  }
  // A submitter gets none of these from a hidden case.
  const { exit_code: code, signal, cpu_ms: cpu, wall_ms: wall, memory_kb: memory } = job;
  const runtime = "runtime_ms" in job ? (job.runtime_ms ?? undefined) : undefined;
  const hasTimes = runtime === undefined || showsSlowest;
  return (
    <dl class="measures">
      {!!code && <Measure name={texts.results.exit(code)} />}
      {!!signal && job.verdict === "runtime_error" && (
        <Measure name={texts.results.signal(signal)} />
      )}
      {runtime !== undefined && (
        <Measure
          name={texts.measures.runtime}
          value={duration(runtime)}
          hint={texts.measures.runtimeHint}
        />
      )}
      {hasTimes && typeof cpu === "number" && (
        <Measure name={texts.measures.cpu} value={duration(cpu)} />
      )}
      {hasTimes && typeof wall === "number" && (
        <Measure name={texts.measures.wall} value={duration(wall)} />
      )}
      {!!memory && <Measure name={texts.measures.memory} value={size(memory)} />}
    </dl>
  );
}

function Measure({ name, value, hint }: { name: string; value?: string; hint?: string }) {
  return (
    <div title={hint}>
      <dt>{name}</dt>
      {value && <dd>{value}</dd>}
    </div>
  );
}
