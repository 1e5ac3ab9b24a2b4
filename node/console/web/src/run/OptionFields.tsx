import { languages } from "../api/languages";
import { EnvironmentField } from "../environments/EnvironmentField";
import { texts } from "../texts";
import { Field } from "../ui/controls";
import { change, program, type Options } from "./program";

/** Arguments, limits and files of the program. */
export function OptionFields() {
  const { language, mode, options, subtests } = program.value;
  const known = languages.value?.find(({ name }) => name === language);
  // Unit tests have other defaults than the language.
  const limits = mode === "unit" ? undefined : known?.limits;
  const labels = texts.run.options;
  const text = (name: keyof Options, hint?: string) => (
    <Field label={labels[name]} {...(hint && { hint })}>
      {(attributes) => (
        <input
          {...attributes}
          class="code"
          value={options[name]}
          autocomplete="off"
          spellcheck={false}
          onInput={(event) =>
            change({ options: { ...options, [name]: event.currentTarget.value } })
          }
        />
      )}
    </Field>
  );
  const number = (name: keyof Options, usual: number | undefined) => (
    <Field label={labels[name]}>
      {(attributes) => (
        <input
          {...attributes}
          type="number"
          min="0"
          step="any"
          value={options[name]}
          placeholder={usual === undefined ? "" : String(Math.round(usual * 10) / 10)}
          onInput={(event) =>
            change({ options: { ...options, [name]: event.currentTarget.value } })
          }
        />
      )}
    </Field>
  );
  return (
    <details class="options">
      <summary>{labels.title}</summary>
      <div class="fields">
        {text("args")}
        {known?.compiled && text("compileArgs")}
        {text("env", labels.envHint)}
        <EnvironmentField
          value={options.environment}
          onChange={(environment) => change({ options: { ...options, environment } })}
        />
        {mode === "unit" && text("weights", labels.weightsHint)}
        {mode === "unit" && text("framework", labels.frameworkHint)}
        {mode === "input" && text("outputs", labels.outputsHint)}
      </div>
      {mode === "unit" && (
        <label class="row">
          <input
            type="checkbox"
            checked={subtests}
            onChange={(event) => change({ subtests: event.currentTarget.checked })}
          />
          {labels.subtests}
        </label>
      )}
      <div class="fields narrow">
        {number("cpu", limits && limits.cpu_ms / 1000)}
        {number("wall", limits && limits.wall_ms / 1000)}
        {number("memory", limits && limits.memory_kb / 1024)}
        {number("output", limits?.output_kb)}
      </div>
    </details>
  );
}
