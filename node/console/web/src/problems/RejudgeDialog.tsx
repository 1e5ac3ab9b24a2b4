/** Judges the submissions to a problem again, and applies the results on request. */
import { useState } from "preact/hooks";

import { api, data, messageOf } from "../api/client";
import { texts } from "../texts";
import { Button } from "../ui/controls";
import { Dialog, Question } from "../ui/dialog";
import { usePoll } from "../ui/poll";

const REFRESH = 1_000;

export function RejudgeDialog({ name, onClose }: { name: string; onClose: () => void }) {
  const names = texts.problems.rejudge;
  const [id, setId] = useState("");
  const [error, setError] = useState("");
  const [isBusy, setBusy] = useState(false);
  const params = { path: { id } };
  const polled = usePoll(
    async (signal) => (id ? data(api.GET("/v1/rejudgings/{id}", { params, signal })) : undefined),
    REFRESH,
    id,
  );
  const rejudging = polled.value;
  const act = (action: () => Promise<unknown>) => (): void => {
    setBusy(true);
    action()
      .catch((failure) => setError(messageOf(failure)))
      .finally(() => setBusy(false));
  };
  const start = async (): Promise<void> => {
    setId((await data(api.POST("/v1/rejudgings", { body: { problems: [name] } }))).id);
  };
  const [isApplied, setApplied] = useState(false);
  const apply = async (): Promise<void> => {
    await data(api.POST("/v1/rejudgings/{id}/apply", { params }));
    setApplied(true);
    polled.refresh();
  };
  const discard = (): void => {
    // An owner can keep only a limited number of them. Applied results stay.
    if (id && (!isApplied || rejudging?.state === "applied")) {
      api.DELETE("/v1/rejudgings/{id}", { params }).catch(() => undefined);
    }
    onClose();
  };
  const [isAsking, setAsking] = useState(false);
  const close = id && !isApplied && !rejudging?.message ? () => setAsking(true) : discard;
  if (isAsking) {
    return (
      <Question
        {...names.discard}
        isDangerous
        onConfirm={() => Promise.resolve(discard())}
        onClose={() => setAsking(false)}
      />
    );
  }

  const isReady = rejudging?.state === "ready" && !isApplied && !rejudging.message;
  return (
    <Dialog title={names.title(name)} onClose={close}>
      <p>{names.about}</p>
      {rejudging && (
        <p role="status">
          {names.progress(rejudging.finished, rejudging.jobs, rejudging.changed)}
          {rejudging.state === "applied" && ` ${names.applied}`}
        </p>
      )}
      {rejudging?.message && <p>{names.nothing(rejudging.message)}</p>}
      {!!rejudging?.without_program && <p>{names.withoutProgram(rejudging.without_program)}</p>}
      {(error || polled.error) && (
        <p class="error" role="alert">
          {error || polled.error?.message}
        </p>
      )}
      <footer>
        <Button label={isApplied ? names.done : texts.cancel} onClick={close} />
        {!isApplied && (
          <Button
            kind="primary"
            label={id ? names.apply : names.start}
            disabled={isBusy || (id !== "" && !isReady)}
            onClick={act(id ? apply : start)}
          />
        )}
      </footer>
    </Dialog>
  );
}
