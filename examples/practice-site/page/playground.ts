/** A program that runs in an interactive terminal. */
import { FitAddon } from "@xterm/addon-fit";
import { Terminal } from "@xterm/xterm";
import type { Client } from "quorun";

import { byId, reportErrors } from "./dom.js";
import { label } from "./result.js";

const editor = byId<HTMLTextAreaElement>("program");
const start = byId<HTMLButtonElement>("start");
const stop = byId<HTMLButtonElement>("stop");

export function showPlayground(client: Client): void {
  byId("playground").hidden = false;
  editor.value = 'name = input("What is your name? ")\nprint(f"Hello, {name}!")\n';

  const terminal = new Terminal();
  const fit = new FitAddon();
  terminal.loadAddon(fit);
  terminal.open(byId("terminal"));
  // Shift+Tab moves the focus out of the terminal.
  terminal.attachCustomKeyEventHandler(({ key, shiftKey }) => !(key === "Tab" && shiftKey));
  fit.fit();

  start.onclick = async () => {
    start.disabled = true;
    terminal.reset();
    fit.fit();
    await reportErrors(() => run(client, terminal));
    start.disabled = false;
  };
}

async function run(client: Client, terminal: Terminal): Promise<void> {
  const { id } = await client.submit("python", editor.value, {
    interactive: true,
    terminal: { rows: terminal.rows, columns: terminal.cols },
  });
  const program = await client.attach(id);

  const keyboard = terminal.onData((text) => program.write(text));
  terminal.focus();
  // A program that waits for input counts towards the user's `max_jobs`, so it ends with the page.
  stop.onclick = window.onpagehide = () => program.signal("KILL");
  stop.disabled = false;

  let outcome = "";
  try {
    for await (const event of program) {
      if (event.type === "output") {
        terminal.write(event.bytes);
      } else if (event.type === "state") {
        byId("state").textContent = label(event.state);
      } else if (event.type === "finished") {
        outcome = label(event.message || "finished");
      }
    }
  } finally {
    byId("state").textContent = outcome;
    stop.disabled = true;
    keyboard.dispose();
  }
}
