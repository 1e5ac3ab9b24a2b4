/** A WebSocket whose messages are read one by one. */
export class Socket {
  /** Resolves to whether the handshake has succeeded. */
  readonly opened: Promise<boolean>;
  /** Why the connection has ended. */
  reason = "";
  private readonly socket: WebSocket;
  private readonly messages: ReadableStreamDefaultReader<Uint8Array>;
  private queue?: ReadableStreamDefaultController<Uint8Array>;
  private settle?: (isOpen: boolean) => void;

  constructor(url: string, protocols: string[]) {
    this.opened = new Promise((resolve) => (this.settle = resolve));
    this.messages = new ReadableStream({ start: (queue) => (this.queue = queue) }).getReader();

    this.socket = new WebSocket(url, protocols);
    this.socket.binaryType = "arraybuffer";
    this.socket.onopen = () => this.settle?.(true);
    this.socket.onmessage = ({ data }) => this.queue?.enqueue(new Uint8Array(data));
    this.socket.onerror = () => this.close("the WebSocket has failed");
    this.socket.onclose = ({ code, reason }) => this.close(reason || `close code ${code}`);
  }

  get isOpen(): boolean {
    return this.socket.readyState === WebSocket.OPEN;
  }

  send(message: Uint8Array<ArrayBuffer>): void {
    this.socket.send(message);
  }

  /** Returns the next message, or nothing after the last one. */
  async receive(): Promise<Uint8Array | undefined> {
    return (await this.messages.read()).value;
  }

  /** Ends the connection without waiting for the other side, which may be dead. */
  close(reason: string): void {
    if (this.queue) {
      this.reason = reason;
      this.queue.close();
      this.queue = undefined;
      this.settle?.(false);
      this.socket.close();
    }
  }
}
