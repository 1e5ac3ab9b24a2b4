/** Terminal for an interactive job. Loaded only when it is needed. */
import { FitAddon } from "@xterm/addon-fit";
import { type ITheme, Terminal } from "@xterm/xterm";

import { attach, type Size } from "../api/attach";

allowStyles();

/**
 * Lets xterm.js set styles under a `Content-Security-Policy` without `unsafe-inline`.
 *
 * The policy forbids texts of styles in elements, but not the same styles through the CSSOM.
 */
function allowStyles(): void {
  const create = document.createElement.bind(document);
  document.createElement = (name: string, options?: ElementCreationOptions): HTMLElement => {
    // An empty style element would break the policy, too.
    const element = create(name === "style" ? "template" : name, options);
    if (name === "style") {
      const sheet = new CSSStyleSheet();
      document.adoptedStyleSheets.push(sheet);
      Object.defineProperty(element, "textContent", {
        set: (text: string) => sheet.replaceSync(text),
      });
      element.remove = () => {
        const others = document.adoptedStyleSheets.filter((other) => other !== sheet);
        document.adoptedStyleSheets = others;
        HTMLElement.prototype.remove.call(element);
      };
    } else if (name === "span") {
      const setAttribute = element.setAttribute.bind(element);
      element.setAttribute = (attribute: string, value: string) => {
        if (attribute === "style") {
          element.style.cssText = value;
        } else {
          setAttribute(attribute, value);
        }
      };
    }
    return element;
  };
}

/** A terminal that fills its parent. */
export class TerminalView {
  private readonly parent: HTMLElement;
  private readonly terminal: Terminal;
  private readonly fit = new FitAddon();
  private readonly resized: ResizeObserver;

  constructor(parent: HTMLElement, label: string, onResize: (size: Size) => void) {
    this.parent = parent;
    const style = getComputedStyle(parent);
    this.terminal = new Terminal({
      fontFamily: style.fontFamily,
      fontSize: Number.parseFloat(style.fontSize),
      lineHeight: 1.3,
      cursorBlink: false,
      screenReaderMode: true,
      scrollback: 5000,
      minimumContrastRatio: 4.5,
      // A program must not send the user anywhere.
      linkHandler: { activate: () => undefined },
      theme: this.theme(),
    });
    // The keyboard must not be trapped here.
    this.terminal.attachCustomKeyEventHandler(({ key, shiftKey }) => !(key === "Tab" && shiftKey));
    this.terminal.loadAddon(this.fit);
    this.terminal.open(parent);
    this.terminal.textarea?.setAttribute("aria-label", label);
    this.acceptInsertedText();
    this.resized = new ResizeObserver(() => {
      this.fit.fit();
      onResize({ rows: this.terminal.rows, columns: this.terminal.cols });
    });
    this.resized.observe(parent);
  }

  /** In its mode for screen readers, xterm.js ignores dictation and the emoji picker. */
  private acceptInsertedText(): void {
    const { textarea } = this.terminal;
    let isKeyDown = false;
    textarea?.addEventListener("keydown", () => (isKeyDown = true), { capture: true });
    textarea?.addEventListener("keyup", () => (isKeyDown = false), { capture: true });
    textarea?.addEventListener("blur", () => (isKeyDown = false));
    textarea?.addEventListener("beforeinput", ({ inputType, data }) => {
      if (inputType === "insertText" && data && !isKeyDown) {
        this.terminal.input(data);
      }
    });
  }

  /** Connects the terminal to a job. */
  connect(job: string, signal: AbortSignal): void {
    this.terminal.reset();
    const listener = {
      onOutput: (bytes: Uint8Array) => this.terminal.write(bytes),
      onRestart: () => this.terminal.reset(),
    };
    const { write, resize } = attach(job, listener, signal);
    const encoder = new TextEncoder();
    const handlers = [
      this.terminal.onData((text) => write(encoder.encode(text))),
      this.terminal.onResize(({ rows, cols }) => resize({ rows, columns: cols })),
    ];
    signal.addEventListener("abort", () => handlers.forEach((handler) => handler.dispose()));
    this.terminal.focus();
  }

  /** Takes over the colours of the page, after they have changed. */
  updateColours(): void {
    this.terminal.options.theme = this.theme();
  }

  private theme(): ITheme {
    // Resolves `light-dark()`, which xterm.js does not know.
    const colour = (name: string): string => {
      const probe = document.createElement("i");
      probe.style.color = `var(--${name})`;
      this.parent.append(probe);
      const found = getComputedStyle(probe).color;
      probe.remove();
      return found;
    };
    return {
      background: colour("panel"),
      foreground: colour("ink"),
      cursor: colour("ink"),
      selectionBackground: colour("selected"),
    };
  }

  dispose(): void {
    this.resized.disconnect();
    this.terminal.dispose();
  }
}
