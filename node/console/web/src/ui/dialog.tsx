/** Dialogs above the page. */
import type { ComponentChildren } from "preact";
import { useEffect, useId, useRef, useState } from "preact/hooks";

import { messageOf } from "../api/client";
import { texts } from "../texts";
import { Button } from "./controls";

interface DialogProps {
  title: string;
  /** True if a click beside the dialog must not close it. */
  isSticky?: boolean;
  onClose: () => void;
  children: ComponentChildren;
}

export function Dialog({ title, isSticky, onClose, children }: DialogProps) {
  const dialog = useRef<HTMLDialogElement>(null);
  const id = useId();
  useEffect(() => dialog.current?.showModal(), []);
  return (
    <dialog
      ref={dialog}
      aria-labelledby={id}
      onClose={onClose}
      onClick={(event) => event.target === dialog.current && !isSticky && onClose()}
    >
      <div class="dialog">
        <header>
          <h2 id={id}>{title}</h2>
          <Button kind="quiet" icon="close" label={texts.close} short onClick={onClose} />
        </header>
        {children}
      </div>
    </dialog>
  );
}

interface QuestionProps {
  title: string;
  about: string;
  action: string;
  isDangerous?: boolean;
  /** Gets the values of the fields among the children. */
  onConfirm: (fields: FormData) => Promise<unknown>;
  onClose: () => void;
  children?: ComponentChildren;
}

/** Asks before an action, and shows its error if it fails. */
export function Question(props: QuestionProps) {
  const { title, about, action, isDangerous, onConfirm, onClose, children } = props;
  const [isBusy, setBusy] = useState(false);
  const [error, setError] = useState("");
  const confirm = async (fields: FormData): Promise<void> => {
    setBusy(true);
    try {
      await onConfirm(fields);
      onClose();
    } catch (failure) {
      setError(messageOf(failure));
      setBusy(false);
    }
  };
  return (
    <Dialog title={title} onClose={onClose}>
      <p>{about}</p>
      <form
        onSubmit={(event) => {
          event.preventDefault();
          void confirm(new FormData(event.currentTarget));
        }}
      >
        {children}
        {error && (
          <p class="error" role="alert">
            {error}
          </p>
        )}
        <footer>
          <Button label={texts.cancel} onClick={onClose} />
          <Button
            kind={isDangerous ? "danger" : "primary"}
            type="submit"
            label={action}
            disabled={isBusy}
          />
        </footer>
      </form>
    </Dialog>
  );
}
