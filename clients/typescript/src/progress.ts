import { process } from "./runtime.js";

const WIDTH = 30;

/** A progress bar on stderr. */
export class ProgressBar {
  private done = 0;
  private drawnAt = 0;

  constructor(private readonly total?: number) {
    this.draw();
  }

  advance(): void {
    this.done++;
    if (performance.now() - this.drawnAt > (process?.stderr.isTTY ? 100 : 10_000)) {
      this.draw();
    }
  }

  close(): void {
    this.draw("\n");
  }

  private draw(end = ""): void {
    const { done, total } = this;
    const count = total
      ? `[${"#".repeat((WIDTH * done) / total).padEnd(WIDTH)}] ${done}/${total}`
      : done;
    process?.stderr.write(`\r${count} jobs${end}`);
    this.drawnAt = performance.now();
  }
}
