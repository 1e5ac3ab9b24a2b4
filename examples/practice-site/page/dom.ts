/** Helpers for the elements of index.html. */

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

/** Runs an action, and shows its error at the top of the page. */
export async function reportErrors(action: () => Promise<void>): Promise<void> {
  byId("error").textContent = "";
  try {
    await action();
  } catch (error) {
    byId("error").textContent = error instanceof Error ? error.message : String(error);
  }
}
