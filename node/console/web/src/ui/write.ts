/**
 * The one way in which a person's action reaches the cluster.
 *
 * Buttons, menus and forms pass their actions to `perform`. An action that replaces or deletes
 * something calls `confirm` first. The client adds the idempotency key.
 */
import { signal } from "@preact/signals";
import { useRef, useState } from "preact/hooks";

import { messageOf } from "../api/errors";

// The second click of a double click would repeat a write, or confirm the question about it.
addEventListener(
  "click",
  (event) => {
    if (event.detail > 1 && (event.target as Element).closest("button")) {
      event.preventDefault();
      event.stopPropagation();
    }
  },
  { capture: true },
);

/** Why the latest action outside a dialog has failed. */
export const failure = signal("");

/** Ends an action whose question the user has not confirmed. */
class Declined extends Error {}

/** Carries out an action, and shows its failure. */
export async function perform(
  action: () => unknown,
  show = (message: string): unknown => (failure.value = message),
): Promise<void> {
  show("");
  try {
    await action();
  } catch (error) {
    show(error instanceof Declined ? "" : messageOf(error));
  }
}

/** Like `perform`, but ignores an action while the former one of this control is under way. */
export function useWrite(show?: (message: string) => void) {
  const [isBusy, setBusy] = useState(false);
  const isUnderWay = useRef(false);
  const start = (action: () => unknown): void => {
    if (!isUnderWay.current) {
      isUnderWay.current = true;
      setBusy(true);
      void perform(action, show).then(() => {
        isUnderWay.current = false;
        setBusy(false);
      });
    }
  };
  return { isBusy, start };
}

export interface Question {
  title: string;
  about: string;
  /** Label of the button that confirms. */
  action: string;
  /** Label of the other button. */
  decline?: string;
  /** Whose data the write replaces or deletes; null for data without an owner. */
  owner?: string | null | undefined;
  endUser?: string | undefined;
  isDangerous?: boolean;
}

interface OpenQuestion extends Question {
  onConfirm: () => Promise<void>;
  onClose: () => void;
}

export const question = signal<OpenQuestion | undefined>(undefined);
addEventListener("hashchange", () => {
  question.value?.onClose();
  failure.value = "";
});

/** Asks before a write, whose failure the question shows. Returns after the write has succeeded. */
export function confirm(asked: Question, write?: () => Promise<unknown>): Promise<void> {
  return new Promise((resolve, reject) => {
    let underWay: Promise<unknown> | undefined;
    const onConfirm = async (): Promise<void> => {
      underWay = write?.();
      await underWay?.finally(() => (underWay = undefined));
      resolve();
    };
    const onClose = (): void => {
      question.value = undefined;
      // Closing does not take back a write that was confirmed.
      if (underWay) {
        underWay.catch(reject);
      } else {
        reject(new Declined());
      }
    };
    question.value = { ...asked, onConfirm, onClose };
  });
}

/** Asks before a write that replaces or deletes an owner's data. */
export function confirmLoss(
  asked: Question & { owner: string | null | undefined },
  write?: () => Promise<unknown>,
): Promise<void> {
  return confirm({ ...asked, isDangerous: true }, write);
}
