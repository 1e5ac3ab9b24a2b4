/** Buttons, fields and tabs. */
import type { ComponentChildren } from "preact";
import { useId, useRef, useState } from "preact/hooks";

import { texts } from "../texts";
import { Icon, type IconName } from "./icons";
import { perform, useWrite } from "./write";

interface ButtonProps {
  kind?: "primary" | "danger" | "quiet";
  icon?: IconName;
  /** Text of the button, or its name if `short` hides the text. */
  label: string;
  short?: boolean;
  hint?: string;
  disabled?: boolean;
  isBusy?: boolean;
  type?: "button" | "submit";
  /** While its promise is pending, the button is busy. The page shows its failure. */
  onClick?: () => unknown;
}

export function Button(props: ButtonProps) {
  const { kind = "", icon, label, short = false, hint, disabled, type = "button", onClick } = props;
  const { isBusy, start } = useWrite();
  return (
    <button
      type={type}
      class={`button ${kind} ${short ? "short" : ""}`}
      aria-label={short ? label : undefined}
      title={short ? label : hint}
      disabled={disabled}
      // Unlike a disabled button, a busy one keeps the focus.
      aria-disabled={isBusy || props.isBusy || undefined}
      onClick={onClick && (() => start(onClick))}
    >
      {icon && <Icon name={icon} />}
      {!short && <span>{label}</span>}
    </button>
  );
}

interface FileButtonProps {
  kind?: "primary";
  label: string;
  hint?: string;
  multiple?: boolean;
  isDirectory?: boolean;
  accept?: string;
  onChoose: (files: File[]) => unknown;
  /** Shows a failure, in place of the page. */
  onError?: ((message: string) => void) | undefined;
}

/** A button that opens the list of this computer's files. */
export function FileButton(props: FileButtonProps) {
  const {
    kind = "",
    label,
    hint,
    multiple,
    isDirectory = false,
    accept,
    onChoose,
    onError,
  } = props;
  return (
    <label class={`button ${kind}`} title={hint}>
      {label}
      <input
        type="file"
        class="unseen"
        multiple={multiple}
        accept={accept}
        ref={(input) => void input?.toggleAttribute("webkitdirectory", isDirectory)}
        onChange={({ currentTarget: input }) => {
          const chosen = [...(input.files ?? [])];
          // The same file can be chosen again.
          input.value = "";
          void perform(() => chosen.length > 0 && onChoose(chosen), onError);
        }}
      />
    </label>
  );
}

interface CheckboxProps {
  label: string;
  isChecked: boolean;
  onChange: (isChecked: boolean) => void;
}

export function Checkbox({ label, isChecked, onChange }: CheckboxProps) {
  return (
    <label class="row">
      <input
        type="checkbox"
        checked={isChecked}
        onChange={(event) => onChange(event.currentTarget.checked)}
      />
      {label}
    </label>
  );
}

interface FieldProps {
  label: string;
  hint?: string;
  error?: string | undefined;
  children: (attributes: { id: string; "aria-describedby"?: string }) => ComponentChildren;
}

/** A control with its label, and a hint or an error below it. */
export function Field({ label, hint, error, children }: FieldProps) {
  const id = useId();
  const more = error ?? hint;
  return (
    <div class="field">
      <label for={id}>{label}</label>
      {children({ id, ...(more && { "aria-describedby": `${id}-more` }) })}
      {more && (
        <p id={`${id}-more`} class={error ? "error" : "hint"} role={error ? "alert" : undefined}>
          {more}
        </p>
      )}
    </div>
  );
}

interface SelectProps<T extends string> {
  id?: string;
  label: string;
  value: T;
  options: readonly (readonly [T, string])[];
  onChange: (value: T) => void;
}

/** A list of options whose label only screen readers see. */
export function Select<T extends string>({ id, label, value, options, onChange }: SelectProps<T>) {
  return (
    <span class="select">
      <select
        id={id}
        aria-label={label}
        value={value}
        onChange={(event) => onChange(event.currentTarget.value as T)}
      >
        {options.map(([key, text]) => (
          <option key={key} value={key} selected={key === value}>
            {text}
          </option>
        ))}
      </select>
      <Icon name="down" />
    </span>
  );
}

/** A list of options below its label. */
export function SelectField<T extends string>(props: SelectProps<T>) {
  return <Field label={props.label}>{({ id }) => <Select {...props} id={id} />}</Field>;
}

interface TabsProps<T extends string> {
  label: string;
  tabs: readonly (readonly [T, ComponentChildren])[];
  value: T;
  /** Id of the panel that the tabs control. */
  panel: string;
  onChange: (value: T) => void;
}

export function Tabs<T extends string>({ label, tabs, value, panel, onChange }: TabsProps<T>) {
  const list = useRef<HTMLDivElement>(null);
  const move = (event: KeyboardEvent): void => {
    const place = tabs.findIndex(([key]) => key === value);
    const steps: Record<string, number> = { ArrowLeft: place - 1, ArrowRight: place + 1, Home: 0 };
    const target = event.key === "End" ? tabs.length - 1 : steps[event.key];
    const next = target === undefined ? undefined : tabs[(target + tabs.length) % tabs.length];
    if (next) {
      event.preventDefault();
      onChange(next[0]);
      const buttons = list.current?.querySelectorAll("button");
      buttons?.[tabs.indexOf(next)]?.focus();
    }
  };
  return (
    <div class="tabs" role="tablist" aria-label={label} ref={list} onKeyDown={move}>
      {tabs.map(([key, text]) => (
        <button
          key={key}
          type="button"
          role="tab"
          aria-selected={key === value}
          aria-controls={panel}
          tabIndex={key === value ? 0 : -1}
          onClick={() => onChange(key)}
        >
          {text}
        </button>
      ))}
    </div>
  );
}

/** A button that copies a text. */
export function CopyButton({ text, label = texts.copy }: { text: string; label?: string }) {
  const [done, setDone] = useState(false);
  const copy = async (): Promise<void> => {
    await copyText(text);
    setDone(true);
    setTimeout(() => setDone(false), 2000);
  };
  return (
    <Button icon={done ? "check" : "copy"} label={done ? texts.copied : label} onClick={copy} />
  );
}

/** Copies a text to the clipboard. */
export async function copyText(text: string): Promise<void> {
  // Pages that were loaded without TLS have no clipboard interface.
  if (navigator.clipboard as Clipboard | undefined) {
    return navigator.clipboard.writeText(text);
  }
  const area = document.createElement("textarea");
  area.value = text;
  (document.querySelector("dialog[open]") ?? document.body).append(area);
  area.select();
  document.execCommand("copy");
  area.remove();
}
