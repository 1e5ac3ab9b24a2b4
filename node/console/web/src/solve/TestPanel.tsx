import { useEffect, useRef, useState } from "preact/hooks";

import type { StoredProblem } from "../api/client";
import type { Draft } from "../drafts";
import { callsOf } from "../problems/signature";
import { texts } from "../texts";
import { Button, Tabs } from "../ui/controls";
import type { Attempt } from "./attempt";
import { Cases } from "./Cases";
import type { Work } from "./drafts";
import { Results } from "./Results";

const tabs = [
  ["cases", texts.solve.cases],
  ["result", texts.solve.result],
] as const;
type Tab = (typeof tabs)[number][0];

interface TestPanelProps {
  problem: StoredProblem;
  work: Draft<Work>;
  attempt: Attempt | undefined;
  isBusy: boolean;
}

/** The cases that Run tries, and the latest results. */
export function TestPanel({ problem, work, attempt, isBusy }: TestPanelProps) {
  const [tab, setTab] = useState<Tab>("cases");
  const [isOpen, setOpen] = useState(true);
  const show = (chosen: Tab): void => {
    setTab(chosen);
    setOpen(true);
  };

  const panel = useRef<HTMLElement>(null);
  useEffect(() => {
    if (attempt) {
      show("result");
      // On a phone, the panel can be off the screen.
      panel.current?.scrollIntoView({ block: "nearest" });
    }
  }, [attempt]);

  const stop = (): Promise<unknown> =>
    Promise.all(attempt?.parts.map(({ execution }) => execution.cancel()) ?? []);
  const names = texts.solve;
  return (
    <section
      class={`panel test-panel ${isOpen ? `shows-${tab}` : ""}`}
      aria-label={texts.run.tests}
      ref={panel}
    >
      <header>
        <h2 class="unseen">{texts.run.tests}</h2>
        <Tabs label={texts.run.tests} tabs={tabs} value={tab} panel="tests" onChange={show} />
        <span class="grow" />
        {isBusy && <Button icon="stop" label={texts.run.stop} onClick={stop} />}
        <Button
          kind="quiet"
          icon={isOpen ? "down" : "up"}
          label={isOpen ? names.fold : names.unfold}
          short
          onClick={() => setOpen(!isOpen)}
        />
      </header>
      <div class="scroll" id="tests" role="tabpanel" hidden={!isOpen}>
        <div hidden={tab !== "cases"}>
          <Cases problem={problem} work={work} />
        </div>
        {tab === "result" && <Results attempt={attempt} calls={callsOf(problem.content)} />}
      </div>
    </section>
  );
}
