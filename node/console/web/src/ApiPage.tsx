import { ask } from "./api/client";
import { currentNode, isHomeAlive } from "./api/connection";
import { texts } from "./texts";
import { usePoll } from "./ui/poll";
import { Empty } from "./ui/status";

const REFRESH = 5_000;

/** Returns the address of the page at another node, if the console's own does not answer. */
async function findSubstitute(signal: AbortSignal): Promise<string | undefined> {
  if (await isHomeAlive()) {
    return undefined;
  }
  // Any request moves on to a node that answers.
  await ask("v1/token", { signal });
  return new URL("docs", currentNode()).href;
}

/** The page `/docs`. Its script is not allowed in the console, nor is a frame of another node. */
export function ApiPage() {
  const substitute = usePoll(findSubstitute, REFRESH).value;
  return (
    <main class="api-page" id="content">
      <h1 class="unseen">{texts.navigation.api}</h1>
      {substitute ? (
        <Empty>
          <p>{texts.api.gone}</p>
          <a class="button primary" href={substitute} target="_blank" rel="noreferrer">
            {texts.api.elsewhere}
          </a>
        </Empty>
      ) : (
        <iframe src="docs" title={texts.navigation.api} />
      )}
    </main>
  );
}
