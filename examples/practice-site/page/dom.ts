/** Helpers for the elements of index.html. */
import { ClusterError, JobError, QuorunError, RequestError } from "quorun";

export function byId<T extends HTMLElement>(id: string): T {
  return document.getElementById(id) as T;
}

/** Creates an element. Strings become text, so the output of a program cannot inject HTML. */
export function element<Tag extends keyof HTMLElementTagNameMap>(
  tag: Tag,
  ...children: (Node | string)[]
): HTMLElementTagNameMap[Tag] {
  const created = document.createElement(tag);
  created.append(...children);
  return created;
}

/** Runs an action, and shows its error at the top of the screen. */
export async function reportErrors(action: () => Promise<void>): Promise<void> {
  byId("error").textContent = "";
  try {
    await action();
  } catch (error) {
    console.error(error);
    byId("error").textContent = messageOf(error);
  }
}

function messageOf(error: unknown): string {
  const isClusterDown = error instanceof ClusterError && !(error instanceof JobError);
  // The client wraps a failure to fetch a token, for which the site's server needs the cluster too.
  const hasNoToken = error instanceof QuorunError && error.cause !== undefined;
  if (isClusterDown || hasNoToken) {
    return "The judge is not available. Try again later.";
  }
  if (error instanceof RequestError) {
    // Visitors know neither the status nor the API's name of their cases.
    return error.message
      .replace(/^HTTP \d+: /, "")
      .replace(/^custom_tests\[(\d+)\]\./, (_, place: string) => `Case ${Number(place) + 1}, `);
  }
  return error instanceof Error ? error.message : String(error);
}
