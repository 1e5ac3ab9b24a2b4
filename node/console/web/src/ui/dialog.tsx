/** Dialogs above the page. */
import type { ComponentChildren } from "preact";
import { useEffect, useId, useLayoutEffect, useRef, useState } from "preact/hooks";

import type { Draft } from "../drafts";
import { texts } from "../texts";
import { Button } from "./controls";
import { DraftBar } from "./DraftBar";
import { failure, question, useWrite } from "./write";

interface DialogProps {
  title: string;
  /** True if a click beside the dialog must not close it. */
  isSticky?: boolean;
  onClose: () => void;
  children: ComponentChildren;
}

/** A dialog that writes nothing. */
export function Dialog({ title, isSticky, onClose, children }: DialogProps) {
  const dialog = useRef<HTMLDialogElement>(null);
  const id = useId();
  useLayoutEffect(() => {
    const opener = document.activeElement as HTMLElement | null;
    dialog.current?.showModal();
    // A dialog that is removed without being closed leaves the focus nowhere.
    return () => void setTimeout(() => document.activeElement === document.body && opener?.focus());
  }, []);

  // A selection that is dragged past the edge ends in a click beside the dialog, too.
  const isPressedBeside = useRef(false);
  return (
    <dialog
      ref={dialog}
      aria-labelledby={id}
      onClose={onClose}
      onPointerDown={(event) => (isPressedBeside.current = event.target === dialog.current)}
      onClick={(event) => {
        const isBeside = isPressedBeside.current && event.target === dialog.current;
        if (isBeside && event.detail < 2 && !isSticky) {
          onClose();
        }
      }}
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

interface FormProps {
  title: string;
  about?: string;
  action: string;
  decline?: string;
  isDangerous?: boolean;
  class?: string;
  /** The dialog closes when this succeeds, and otherwise shows the error. */
  onConfirm: () => unknown;
  onClose: () => void;
  children?: ComponentChildren;
}

function Form(props: FormProps) {
  const { title, about, action, decline, isDangerous, onConfirm, onClose } = props;
  const [error, setError] = useState("");
  // A write goes on when its dialog is closed.
  const isOpen = useRef(true);
  useEffect(() => () => void (isOpen.current = false), []);
  const { isBusy, start } = useWrite((message) =>
    isOpen.current ? setError(message) : (failure.value = message),
  );
  const submit = async (): Promise<void> => {
    await onConfirm();
    if (isOpen.current) {
      onClose();
    }
  };

  return (
    <Dialog title={title} isSticky onClose={onClose}>
      {about && <p>{about}</p>}
      <form
        class={props.class}
        onSubmit={(event) => {
          event.preventDefault();
          start(submit);
        }}
      >
        {props.children}
        {error && (
          <p class="error" role="alert">
            {error}
          </p>
        )}
        <footer>
          <Button label={decline ?? texts.cancel} onClick={onClose} />
          <Button
            kind={isDangerous ? "danger" : "primary"}
            type="submit"
            label={action}
            isBusy={isBusy}
          />
        </footer>
      </form>
    </Dialog>
  );
}

interface FormDialogProps<T> extends FormProps {
  draft: Draft<T>;
  /** Returns the part by which a user recognizes an earlier version. */
  describe?: (value: T) => unknown;
  /** True if the draft is needed for the next time. */
  keepsDraft?: boolean;
}

/** A dialog with fields. Their draft outlives it until the action has succeeded. */
export function FormDialog<T>(props: FormDialogProps<T>) {
  const { draft, describe, keepsDraft, children, ...form } = props;
  const [wasKept] = useState(!draft.isEmpty);
  const confirm = async (): Promise<void> => {
    const sent = draft.value;
    await form.onConfirm();
    // The user can type on while the write is under way.
    if (!keepsDraft && draft.value === sent) {
      draft.clear();
    }
  };
  return (
    <Form {...form} onConfirm={confirm}>
      <DraftBar draft={draft} mayDiscard={wasKept} describe={describe} />
      {children}
    </Form>
  );
}

/** The question that an action waits for, and the failure of an action outside a dialog. */
export function WriteDialogs() {
  const asked = question.value;
  const facts = [
    asked?.owner && texts.writes.owner(asked.owner),
    asked?.endUser && texts.endUsers.named(asked.endUser),
  ].filter(Boolean);
  return (
    <>
      {asked && (
        <Form key={asked.title} {...asked}>
          {facts.length > 0 && <strong>{facts.join(" · ")}</strong>}
        </Form>
      )}
      {failure.value && (
        <div class="panel failure-note">
          <p class="error grow" role="alert">
            {failure.value}
          </p>
          <Button
            kind="quiet"
            icon="close"
            label={texts.close}
            short
            onClick={() => (failure.value = "")}
          />
        </div>
      )}
    </>
  );
}
