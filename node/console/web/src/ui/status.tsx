/** Signs for the state of jobs, and for missing data. */
import type { ComponentChildren } from "preact";

import type { Job, JobState, Verdict } from "../api/client";
import { texts } from "../texts";

type Tone = "good" | "bad" | "busy" | "warn" | "plain";

export function Badge({ tone, children }: { tone: Tone; children: ComponentChildren }) {
  return <span class={`badge ${tone}`}>{children}</span>;
}

function toneOf(verdict: Verdict): Tone {
  switch (verdict) {
    case "accepted":
      return "good";
    case "cancelled":
      return "plain";
    case "time_limit":
    case "memory_limit":
    case "output_limit":
      return "warn";
    default:
      return "bad";
  }
}

interface JobBadgeProps {
  state: JobState;
  verdict: Verdict | null;
  cause?: Job["cause"];
  /** Null if nothing has checked the output. */
  tests_total?: number | null;
  /** False if its cases had nothing to compare with. */
  checked?: boolean | undefined;
}

export function JobBadge({ state, verdict, cause, tests_total: tests, checked }: JobBadgeProps) {
  if (cause?.reason === "invalid_input") {
    return <Badge tone="warn">{texts.results.invalidInput}</Badge>;
  }
  if (verdict === "accepted" && (tests === null || checked === false)) {
    return <Badge tone="good">{texts.results.succeeded}</Badge>;
  }
  if (verdict) {
    return <Badge tone={toneOf(verdict)}>{texts.verdicts[verdict]}</Badge>;
  }
  return <Badge tone={state === "running" ? "busy" : "plain"}>{texts.states[state]}</Badge>;
}

/** A message in place of content. */
export function Empty({ children }: { children: ComponentChildren }) {
  return <div class="empty">{children}</div>;
}

/** Shown while the first data is read. It appears after a moment, so that it does not flash. */
export function Loading() {
  return (
    <div class="empty loading" role="status">
      {texts.loading}
    </div>
  );
}
