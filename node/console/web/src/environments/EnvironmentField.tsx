import { useId, useState } from "preact/hooks";

import { api, data } from "../api/client";
import { texts } from "../texts";
import { Field } from "../ui/controls";

/** Returns the names under which the user's environments have a build. */
async function readNames(): Promise<string[]> {
  const { environments } = await data(api.GET("/v1/environments"));
  return environments.flatMap(({ name, tags }) =>
    Object.keys(tags).map((tag) => (tag === "default" ? name : `${name}:${tag}`)),
  );
}

/** The environment of a job or a problem. Names that are not suggested can be typed. */
export function EnvironmentField(props: { value: string; onChange: (name: string) => void }) {
  const { value, onChange } = props;
  const list = useId();
  const [names, setNames] = useState<string[]>([]);
  return (
    <Field label={texts.run.options.environment} hint={texts.run.options.environmentHint}>
      {(attributes) => (
        <>
          <input
            {...attributes}
            class="code"
            list={list}
            value={value}
            autocomplete="off"
            spellcheck={false}
            onFocus={() => void readNames().then(setNames, () => setNames([]))}
            onInput={(event) => onChange(event.currentTarget.value)}
          />
          <datalist id={list}>
            {names.map((name) => (
              <option key={name} value={name} />
            ))}
          </datalist>
        </>
      )}
    </Field>
  );
}
