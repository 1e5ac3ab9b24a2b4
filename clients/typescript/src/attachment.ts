/** The WebSocket of an interactive job, continued at another node when it breaks. */
import { ClusterError } from "./errors.js";
import { parse } from "./json.js";
import type { AttachmentEvent, Job, StateChanged } from "./results.js";
import { Socket } from "./socket.js";
import {
  type Node,
  queryOf,
  Refusal,
  Retries,
  segment,
  SILENCE_MS,
  type Transport,
} from "./transport.js";
import { requireVerdict } from "./waiting.js";

const PROTOCOL = "quorun.attach.v1";
const CHANNEL = { stdin: 0, stdout: 1, stderr: 2, state: 3, size: 4, signal: 5, close: 255 };
const MESSAGE_BYTES = 65_536;
const MAX_SIZE = 1000;
const MAX_TIMER_MS = 2 ** 31 - 1;
/** Number of failed handshakes with nodes that answer other requests. */
const MAX_REFUSALS = 5;
const OUT_OF_TIME = "the job has not finished in time";
const SIGNALS = ["INT", "TERM", "KILL"] as const;

type StateMessage = StateChanged | { state: "replaced"; by: number };

/** How far the output of an attempt has come. */
class Position {
  private readonly received = { stdout: 0, stderr: 0 };
  private readonly decoders = { stdout: new TextDecoder(), stderr: new TextDecoder() };

  constructor(public attempt: number) {}

  get eventId(): string | undefined {
    const { stdout, stderr } = this.received;
    return stdout + stderr > 0 ? `${this.attempt}-${stdout}-${stderr}` : undefined;
  }

  advance(stream: "stdout" | "stderr", bytes: Uint8Array): AttachmentEvent {
    this.received[stream] += bytes.length;
    const text = this.decoders[stream].decode(bytes, { stream: true });
    return { type: "output", stream, text, bytes };
  }
}

/** Input and output of an interactive job. A loop over its events can be left and continued. */
export class Attachment implements AsyncIterable<AttachmentEvent> {
  private readonly path: string;
  private readonly retries: Retries;
  private readonly closed = new AbortController();
  /** Ends after `close`, or with the caller's signal. */
  private readonly ended: AbortSignal;
  private readonly events = this.follow();
  /** Messages for the next connection. */
  private readonly unsent: Uint8Array<ArrayBuffer>[] = [];
  private position = new Position(1);
  private node!: Node;
  private socket!: Socket;

  private constructor(
    private readonly transport: Transport,
    readonly id: string,
    signal?: AbortSignal,
  ) {
    this.path = `/v1/jobs/${segment(id)}`;
    this.ended = signal ? AbortSignal.any([signal, this.closed.signal]) : this.closed.signal;
    this.ended.addEventListener("abort", () => this.socket?.close("the client has left"));
    this.retries = new Retries(transport, `GET ${this.path}/attach`, this.ended);
  }

  /** @internal */
  static async open(transport: Transport, id: string, signal?: AbortSignal): Promise<Attachment> {
    const attachment = new Attachment(transport, id, signal);
    await attachment.connect();
    return attachment;
  }

  [Symbol.asyncIterator](): AsyncIterator<AttachmentEvent> {
    return { next: () => this.events.next() };
  }

  /** Sends input to the program. It has no effect once the program has ended. */
  write(input: string | Uint8Array): void {
    const bytes = typeof input === "string" ? new TextEncoder().encode(input) : input;
    for (let at = 0; at < bytes.length; at += MESSAGE_BYTES) {
      this.send(CHANNEL.stdin, bytes.subarray(at, at + MESSAGE_BYTES));
    }
  }

  /** Ends the program's input. */
  closeStdin(): void {
    this.send(CHANNEL.close, Uint8Array.of(CHANNEL.stdin));
  }

  /** Changes the size of the job's terminal. */
  resize(rows: number, columns: number): void {
    if (![rows, columns].every((size) => Number.isInteger(size) && size >= 1 && size <= MAX_SIZE)) {
      throw new RangeError(`rows and columns must be whole numbers from 1 to ${MAX_SIZE}`);
    }
    this.send(CHANNEL.size, new TextEncoder().encode(JSON.stringify({ rows, columns })));
  }

  /** Sends a signal to the program's process group. */
  signal(signal: (typeof SIGNALS)[number]): void {
    if (!SIGNALS.includes(signal)) {
      throw new RangeError(`the signal must be one of ${SIGNALS.join(", ")}`);
    }
    this.send(CHANNEL.signal, new TextEncoder().encode(JSON.stringify({ signal })));
  }

  /** Disconnects, and ends the events. It does not cancel the job. */
  close(): void {
    this.closed.abort();
  }

  private send(channel: number, content: Uint8Array): void {
    const message = new Uint8Array(content.length + 1);
    message[0] = channel;
    message.set(content, 1);
    if (this.socket.isOpen) {
      this.socket.send(message);
    } else if (!this.ended.aborted) {
      this.unsent.push(message);
    }
  }

  private async connect(): Promise<void> {
    const query = queryOf({ last_event_id: this.position.eventId });
    let refusals = 0;
    for (;;) {
      const token = await this.transport.token.get();
      this.ended.throwIfAborted();
      this.node = this.transport.nextNode();
      const url = `${this.node.url.replace(/^http/, "ws")}${this.path}/attach?${query}`;
      this.socket = new Socket(url, token ? [PROTOCOL, `quorun.bearer.${token}`] : [PROTOCOL]);

      const timer = setTimeout(() => this.socket.close("the node timed out"), SILENCE_MS);
      if (await this.socket.opened.finally(() => clearTimeout(timer))) {
        this.unsent.splice(0).forEach((message) => this.socket.send(message));
        return;
      }
      if ((await this.isNodeAnswering()) && ++refusals === MAX_REFUSALS) {
        const causes = 'the job lacks "interactive", a proxy blocks it, or a limit is reached';
        throw new ClusterError(`the WebSocket of job ${this.id} is refused: ${causes}`);
      }
      await this.retries.after(this.node, new Error(this.socket.reason));
    }
  }

  /** Browsers hide why a handshake has failed. A plain request shows a wrong token or job. */
  private async isNodeAnswering(): Promise<boolean> {
    const call = { first: this.node, signal: this.ended };
    const [node] = await this.transport.exchangeJson("GET", this.path, undefined, call);
    return node === this.node;
  }

  /** Returns the next message. Browsers hide pings too, so a silent node is asked if it lives. */
  private async receive(): Promise<Uint8Array | undefined> {
    const { socket, node, transport } = this;
    const probe = setInterval(() => {
      const response = transport.send("GET", node.url + this.path, { signal: this.ended });
      response.next().then(
        () => response.return(undefined),
        (error: Error) => {
          if (!(error instanceof Refusal)) {
            socket.close(error.message);
          }
        },
      );
    }, SILENCE_MS);
    const leftMs = Math.min(this.retries.deadline - performance.now(), MAX_TIMER_MS);
    const timer = setTimeout(() => socket.close(OUT_OF_TIME), leftMs);
    try {
      return await socket.receive();
    } finally {
      clearInterval(probe);
      clearTimeout(timer);
    }
  }

  private async eventOf(message: Uint8Array): Promise<AttachmentEvent | undefined> {
    const [channel] = message;
    const content = message.subarray(1);
    if (channel === CHANNEL.stdout || channel === CHANNEL.stderr) {
      return this.position.advance(channel === CHANNEL.stdout ? "stdout" : "stderr", content);
    }
    if (channel !== CHANNEL.state) {
      return undefined;
    }

    const change = parse<StateMessage>(new TextDecoder().decode(content));
    if (change.state === "replaced") {
      this.position = new Position(change.by);
      return { type: "replaced" };
    }
    if (change.state === "finished") {
      // The job in the message lacks its output.
      const call = { signal: this.ended };
      const job = await this.transport.json<Job>("GET", this.path, undefined, call);
      return { ...requireVerdict(job), type: "finished" };
    }
    if (change.state === "running") {
      this.position.attempt = change.attempt;
    }
    return { ...change, type: "state" };
  }

  private async *follow(): AsyncGenerator<AttachmentEvent> {
    try {
      for (;;) {
        const message = await this.receive();
        this.ended.throwIfAborted();
        // A timer can fire before the clock has reached its time.
        if (this.socket.reason === OUT_OF_TIME || performance.now() > this.retries.deadline) {
          const seconds = this.transport.timeoutMs / 1000;
          throw new ClusterError(`job ${this.id} has not finished within ${seconds} s`);
        }
        if (!message) {
          const { reason } = this.socket;
          await this.retries.after(this.node, new Error(reason));
          await this.connect();
          yield { type: "reconnected", reason };
          continue;
        }

        this.retries.reset();
        const event = await this.eventOf(message);
        if (event) {
          yield event;
        }
        if (event?.type === "finished") {
          return;
        }
      }
    } catch (error) {
      if (!this.closed.signal.aborted) {
        throw error;
      }
    } finally {
      this.close();
    }
  }
}
