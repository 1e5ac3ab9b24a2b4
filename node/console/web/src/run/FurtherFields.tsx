import { texts } from "../texts";
import { Button, Field } from "../ui/controls";
import { change, furtherOf, program } from "./program";

/** The fields of an opened job for which the page has no control. */
export function FurtherFields() {
  const { further } = program.value;
  if (!further) {
    return null;
  }

  const fields = furtherOf(program.value) ?? {};
  const sent = Object.keys(fields).filter((name) => fields[name] !== null);
  const names = texts.run.further;
  return (
    <details class="further">
      <summary>{names.summary(sent.join(", "))}</summary>
      <div>
        <Field label={names.title} hint={names.hint}>
          {(attributes) => (
            <textarea
              {...attributes}
              class="code"
              rows={Math.min(further.split("\n").length, 10)}
              spellcheck={false}
              value={further}
              onInput={(event) => change({ further: event.currentTarget.value || "{}" })}
            />
          )}
        </Field>
        <Button label={names.remove} onClick={() => change({ further: "" })} />
      </div>
    </details>
  );
}
