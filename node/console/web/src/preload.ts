/**
 * Loads the parts of the console that are otherwise loaded on demand. The page may run only scripts
 * of the node that served it, so it needs them before that node dies.
 */

/** Time that the first page has for itself, unless the user acts earlier, in milliseconds. */
const DELAY = 10_000;

let isPlanned = false;

export async function preloadParts(): Promise<void> {
  if (isPlanned) {
    return;
  }
  isPlanned = true;

  // The first page is complete with its editor.
  await import("./run/editor").catch(() => undefined);
  await Promise.race([firstAction, new Promise((resolve) => setTimeout(resolve, DELAY))]);

  const parts = document.querySelector<HTMLMetaElement>("meta[name=parts]")?.content ?? "";
  for (const part of parts.split(" ")) {
    const link = document.createElement("link");
    link.rel = "modulepreload";
    link.fetchPriority = "low";
    link.href = `console/${part}`;
    document.head.append(link);
  }
}

const firstAction = new Promise((resolve) => {
  addEventListener("pointerdown", resolve, { once: true });
  addEventListener("keydown", resolve, { once: true });
});
