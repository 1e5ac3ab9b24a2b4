import { ask } from "./api/client";
import { currentNode, isHomeAlive } from "./api/connection";
import { texts } from "./texts";
import { usePoll } from "./ui/poll";
import { Empty, Loading } from "./ui/status";

const REFRESH = 5_000;

/** Returns the address of the page at another node, or null while the console's own answers. */
async function findSubstitute(signal: AbortSignal): Promise<string | null> {
  if (await isHomeAlive()) {
    return null;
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
      {substitute === undefined && <Loading />}
      {substitute === null && <iframe src="docs" title={texts.navigation.api} />}
      {substitute && (
        <Empty>
          <p>{texts.api.gone}</p>
          <a class="button primary" href={substitute} target="_blank" rel="noreferrer">
            {texts.api.elsewhere}
          </a>
        </Empty>
      )}
    </main>
  );
}
