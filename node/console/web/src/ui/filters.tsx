/** Filters and pagination of lists. The address holds them under their names in the API. */
import type { ComponentChildren } from "preact";
import { useEffect, useState } from "preact/hooks";

import { isEndUser } from "../api/session";
import { time } from "../format";
import { href, replace, route } from "../route";
import { texts } from "../texts";
import { Button } from "./controls";
import { Icon } from "./icons";
import { Popup } from "./menu";

const times = ["submitted_after", "submitted_before"] as const;

export function parameters(): Record<string, string> {
  return Object.fromEntries(route.value.query);
}

/** Shows the current page with other filters, from its beginning. */
export function setFilters(part: Record<string, string>): void {
  replace(href(route.value.path[0] ?? "jobs", { ...parameters(), cursor: "", ...part }));
}

interface ChoiceProps {
  label: string;
  options: [string, string][];
  /** Chosen options with commas between them. */
  value: string;
  onChange: (value: string) => void;
}

/** A filter that accepts several values. */
export function Choice({ label, options, value, onChange }: ChoiceProps) {
  const chosen = value.split(",").filter(Boolean);
  const [first, ...others] = chosen;
  const name = options.find(([key]) => key === first)?.[1] ?? first;
  return (
    <Popup button={<FilterText label={label} value={name} more={others.length} />}>
      {() => (
        <fieldset class="choices">
          <legend class="unseen">{label}</legend>
          {options.map(([key, text]) => (
            <label key={key}>
              <input
                type="checkbox"
                checked={chosen.includes(key)}
                onChange={(event) => {
                  const rest = chosen.filter((one) => one !== key);
                  onChange((event.currentTarget.checked ? [...rest, key] : rest).join(","));
                }}
              />
              {text}
            </label>
          ))}
        </fieldset>
      )}
    </Popup>
  );
}

interface FilterTextProps {
  label: string;
  value: ComponentChildren;
  more?: number;
}

function FilterText({ label, value, more = 0 }: FilterTextProps) {
  return (
    <>
      <span>
        {label}
        {value && (
          <>
            : <strong>{value}</strong>
          </>
        )}
        {more > 0 && ` +${more}`}
      </span>
      <Icon name="down" />
    </>
  );
}

/** Converts a time of the API to the form of a field for local time, and back. */
const local = (iso: string): string => {
  const at = new Date(iso);
  return iso && new Date(at.getTime() - at.getTimezoneOffset() * 60_000).toISOString().slice(0, 16);
};
const universal = (text: string): string => text && new Date(text).toISOString();

export function TimeFilter() {
  const current = parameters();
  // The address can contain anything.
  const timeOf = (name: string): string =>
    Number.isNaN(Date.parse(current[name] ?? "")) ? "" : (current[name] ?? "");
  const [first, ...others] = times.filter(timeOf);
  return (
    <Popup
      button={
        <FilterText
          label={texts.jobs.when}
          value={first && texts.jobs[first](time(timeOf(first)))}
          more={others.length}
        />
      }
    >
      {() => (
        <div class="fields popup-fields">
          {times.map((name) => (
            <label key={name} class="field">
              {`${texts.jobs.when} ${texts.jobs[name]("")}`}
              <input
                type="datetime-local"
                value={local(timeOf(name))}
                onChange={(event) => setFilters({ [name]: universal(event.currentTarget.value) })}
              />
            </label>
          ))}
        </div>
      )}
    </Popup>
  );
}

interface TextFilterProps {
  name: "owner" | "end_user" | "problem" | "label" | "search";
  hint?: string;
}

export function TextFilter({ name, hint }: TextFilterProps) {
  const value = parameters()[name] ?? "";
  // A refresh of the list must not undo what is being typed.
  const [typed, setTyped] = useState(value);
  useEffect(() => setTyped(value), [value]);
  if (isEndUser.value && (name === "owner" || name === "end_user")) {
    return null;
  }
  return (
    <input
      type="search"
      name={name}
      class="text-filter"
      aria-label={texts.jobs[name]}
      placeholder={texts.jobs[name]}
      title={hint}
      value={typed}
      onInput={(event) => setTyped(event.currentTarget.value)}
      onChange={(event) => setFilters({ [name]: event.currentTarget.value.trim() })}
    />
  );
}

export function Pagination({ label, next }: { label: string; next: string | null | undefined }) {
  const { cursor } = parameters();
  if (!cursor && !next) {
    return null;
  }
  return (
    <nav class="row pages" aria-label={label}>
      {cursor && <Button icon="left" label={texts.jobs.first} onClick={() => setFilters({})} />}
      <span class="grow" />
      {next && <Button label={texts.jobs.next} onClick={() => setFilters({ cursor: next })} />}
    </nav>
  );
}
