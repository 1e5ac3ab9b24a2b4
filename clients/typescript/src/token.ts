import { QuorunError } from "./errors.js";

/** A token, or a function that fetches one. It is called again when its token has expired. */
export type TokenSource = string | (() => string | Promise<string>);

/** A client's current token. Requests that need a new one at the same time share one call. */
export class TokenCache {
  readonly #source: TokenSource;
  #token?: string;
  #pending?: Promise<string>;

  constructor(source: TokenSource) {
    this.#source = source;
  }

  async get(): Promise<string> {
    if (this.#token === undefined) {
      this.#pending ??= this.fetch().finally(() => (this.#pending = undefined));
      this.#token = await this.#pending;
    }
    return this.#token;
  }

  /** Forgets a token that a node has rejected. Returns whether there is another one. */
  async renew(rejected: string): Promise<boolean> {
    if (this.#token === rejected) {
      this.#token = undefined;
    }
    return (await this.get()) !== rejected;
  }

  private async fetch(): Promise<string> {
    const source = this.#source;
    let token;
    try {
      token = typeof source === "function" ? await source() : source;
    } catch (cause) {
      throw new QuorunError(`the function that fetches the token has failed: ${cause}`, { cause });
    }
    if (typeof token !== "string" || /[^ -~]/.test(token.trim())) {
      throw new QuorunError("a token must be a string of printable ASCII characters");
    }
    return token.trim();
  }
}
