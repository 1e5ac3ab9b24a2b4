/** The languages with their state on each node. */
import { api, data, type Language } from "../api/client";
import { readLanguages } from "../api/languages";
import { isAdmin, maySubmit } from "../api/session";
import { duration, size } from "../format";
import { go } from "../route";
import { chooseLanguage } from "../run/program";
import { texts } from "../texts";
import { Button } from "../ui/controls";
import { usePoll } from "../ui/poll";
import { Badge, Loading } from "../ui/status";
import { confirm } from "../ui/write";

const REFRESH = 5_000;

function setDisabled(name: string, disabled: boolean): Promise<unknown> {
  const params = { path: { name } };
  return data(api.PATCH("/v1/languages/{name}", { params, body: { disabled } }));
}

export function LanguagesPage() {
  const { value, error, refresh } = usePoll(readLanguages, REFRESH);
  const toggle = async ({ name, title, disabled }: Language): Promise<void> => {
    const { disable } = texts.languages;
    const write = () => setDisabled(name, !disabled);
    await (disabled
      ? write()
      : confirm({ ...disable, title: disable.title(title ?? name) }, write));
    refresh();
  };
  return (
    <main class="page" id="content">
      <header class="page-head">
        <h1>{texts.languages.title}</h1>
      </header>
      {error && (
        <p class="error" role="alert">
          {error.message}
        </p>
      )}
      {!value && !error && <Loading />}
      <div class="panel languages">
        {value?.map((language) => (
          <Entry key={language.name} language={language} onToggle={() => toggle(language)} />
        ))}
      </div>
    </main>
  );
}

function Entry({ language, onToggle }: { language: Language; onToggle: () => unknown }) {
  const { name, title, nodes, disabled, limits, aliases } = language;
  return (
    <details>
      <summary>
        <strong>{title ?? name}</strong>
        <span class="soft code names">{[name, ...aliases].join(", ")}</span>
        <span class="grow" />
        <span class="soft limits">
          {duration(limits.cpu_ms)}, {size(limits.memory_kb)}
        </span>
        {disabled ? (
          <Badge tone="plain">{texts.languages.disabled}</Badge>
        ) : (
          <Ready nodes={nodes} />
        )}
      </summary>
      <div class="language-details">
        <ul>
          {nodes.map(({ node, state, reason, version }) => (
            <li key={node}>
              <span>{texts.languages.on(node)}</span>
              <Badge tone={state === "present" ? "good" : state === "failed" ? "bad" : "plain"}>
                {texts.languages.images[state]}
              </Badge>
              <span class="soft">{reason ?? version}</span>
            </li>
          ))}
        </ul>
        <dl class="facts">
          <Fact name={texts.languages.image} value={language.image} />
          {language.compile && (
            <Fact name={texts.languages.compiler} value={language.compile.join(" ")} />
          )}
          <Fact name={texts.languages.command} value={language.run.join(" ")} />
        </dl>
        <div class="row">
          {maySubmit.value && !disabled && (
            <Button
              icon="play"
              label={texts.languages.try}
              onClick={() => {
                chooseLanguage(language);
                go("#/run");
              }}
            />
          )}
          {isAdmin.value && (
            <Button
              label={disabled ? texts.languages.enable : texts.languages.disable.action}
              onClick={onToggle}
            />
          )}
        </div>
      </div>
    </details>
  );
}

function Fact({ name, value }: { name: string; value: string }) {
  return (
    <div>
      <dt>{name}</dt>
      <dd class="code">{value}</dd>
    </div>
  );
}

function Ready({ nodes }: { nodes: Language["nodes"] }) {
  const ready = nodes.filter(({ state }) => state === "present").length;
  const isEverywhere = ready === nodes.length;
  return (
    <Badge tone={isEverywhere ? "good" : ready > 0 ? "warn" : "bad"}>
      {isEverywhere ? texts.languages.readyEverywhere : texts.languages.ready(ready, nodes.length)}
    </Badge>
  );
}
