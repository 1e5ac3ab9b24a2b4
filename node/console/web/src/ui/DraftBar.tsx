/** Ways back to replaced text. */
import { removeEarlierVersions, type Draft } from "../drafts";
import { time, visible } from "../format";
import { isFull } from "../storage";
import { texts } from "../texts";
import { Button } from "./controls";
import { Popup } from "./menu";
import { confirmLoss } from "./write";

/** Length of the text by which a version is recognized, in characters. */
const SHOWN = 160;

/** Returns all texts of a value. */
function textOf(value: unknown): string {
  if (typeof value === "string") {
    return value;
  }
  return typeof value === "object" && value ? Object.values(value).map(textOf).join(" ") : "";
}

interface DraftBarProps<T> {
  draft: Draft<T>;
  /** True to offer a form without its draft. */
  mayDiscard?: boolean;
  describe?: ((value: T) => unknown) | undefined;
}

export function DraftBar<T>({ draft, mayDiscard, describe = (value) => value }: DraftBarProps<T>) {
  const names = texts.drafts;
  const { earlier } = draft;
  const latest = draft.isReplaced.value ? earlier[0] : undefined;
  const isKept = mayDiscard && !draft.isEmpty && !latest;
  if (earlier.length === 0 && !isKept) {
    return null;
  }

  return (
    <div class="draft-bar">
      <span class="grow">{latest ? names.replaced : isKept && names.kept}</span>
      {latest && (
        <Button kind="quiet" label={names.restore} onClick={() => draft.restore(latest)} />
      )}
      {isKept && <Button kind="quiet" label={names.discard} onClick={() => draft.replace()} />}
      {earlier.length > 0 && (
        <Popup class="button quiet" button={names.earlier}>
          {(close) => (
            <div class="menu versions">
              {earlier.map((version) => (
                <button
                  key={version.json}
                  type="button"
                  onClick={() => {
                    close();
                    draft.restore(version);
                  }}
                >
                  <small class="soft">{time(version.at)}</small>
                  <span class="code">
                    {visible(
                      textOf(describe(draft.contentOf(version)))
                        .trim()
                        .slice(0, SHOWN),
                    )}
                  </span>
                </button>
              ))}
            </div>
          )}
        </Popup>
      )}
    </div>
  );
}

/** Says that the browser cannot keep the drafts. */
export function FullStorage() {
  const { full, clear } = texts.drafts;
  const remove = async (): Promise<void> => {
    await confirmLoss({ ...clear, owner: null });
    removeEarlierVersions();
  };
  return isFull.value ? (
    <div class="warning row full-storage">
      <p class="grow" role="alert">
        {full}
      </p>
      <Button label={clear.open} onClick={remove} />
    </div>
  ) : null;
}
