import { useState } from "preact/hooks";

import type { StoredProblem } from "../api/client";
import { rights } from "../api/session";
import type { Draft } from "../drafts";
import { duration, size } from "../format";
import { problemLink, referenceOf } from "../problems/reference";
import { callsOf } from "../problems/signature";
import { Statement } from "../problems/Statement";
import { texts } from "../texts";
import { Tabs } from "../ui/controls";
import type { Work } from "./drafts";
import { Submissions } from "./Submissions";

const tabs = [
  ["statement", texts.problems.statement],
  ["submissions", texts.problems.submissions],
] as const;

interface TaskPanelProps {
  problem: StoredProblem;
  work: Draft<Work>;
  isBusy: boolean;
}

/** The statement of a problem, and the user's earlier submissions. */
export function TaskPanel({ problem, work, isBusy }: TaskPanelProps) {
  const [tab, setTab] = useState<(typeof tabs)[number][0]>("statement");
  const { name, title, content } = problem;
  const { cpu_ms: cpu, memory_kb: memory } = content?.limits ?? {};
  const owner = rights.value?.name;
  // An empty name leaves out the submissions of the owner's end users.
  const endUser = rights.value?.end_user ?? "";
  const labels = texts.problems.limits;
  const facts = [
    problem.labels?.join(", "),
    content?.function && `${labels.function} ${content.function}`,
    cpu && `${labels.cpu} ${duration(cpu)}`,
    memory && `${labels.memory} ${size(memory)}`,
  ].filter(Boolean);
  return (
    <section class="panel task-panel" aria-label={texts.solve.task}>
      <header>
        <Tabs label={texts.solve.task} tabs={tabs} value={tab} panel="task" onChange={setTab} />
        <span class="grow" />
        <a class="button quiet" href={problemLink(referenceOf(problem))}>
          {texts.solve.about}
        </a>
      </header>
      <div class="scroll" id="task" role="tabpanel" tabIndex={0} key={tab}>
        <h1 class={tab === "statement" ? "" : "unseen"}>{title || name}</h1>
        {tab === "statement" ? (
          <div class="task">
            {facts.length > 0 && <p class="soft">{facts.join(" · ")}</p>}
            {content && <Statement content={content} />}
          </div>
        ) : (
          <Submissions
            filter={{ problem: referenceOf(problem), ...(owner && { owner }), end_user: endUser }}
            calls={callsOf(content)}
            work={work}
            isBusy={isBusy}
          />
        )}
      </div>
    </section>
  );
}
