import { WebhookError } from "./errors.js";
import { parse } from "./json.js";
import type { Job } from "./results.js";

export interface WebhookOptions {
  /** Largest difference between the signature's time and this clock; 300 by default. */
  tolerance_s?: number;
}

/** Checks the header `Quorun-Signature` against the raw body of a webhook, and returns its job. */
export async function verifyWebhook(
  body: string | Uint8Array | ArrayBuffer,
  signature: string | string[] | null | undefined,
  secret: string,
  { tolerance_s = 300 }: WebhookOptions = {},
): Promise<Job> {
  if (!secret) {
    throw new RangeError("the webhook's secret is empty");
  }
  if (typeof body !== "string" && body?.byteLength === undefined) {
    throw new TypeError("pass the raw body of the request, not its parsed JSON");
  }
  const time = /(?:^|,)t=(\d{1,12})(?:,|$)/.exec(String(signature))?.[1];
  const hex = /(?:^|,)v1=([0-9a-f]{64})(?:,|$)/.exec(String(signature))?.[1];
  if (!time || !hex) {
    throw new WebhookError("the header Quorun-Signature is missing or malformed");
  }

  const content = new Blob([body as BlobPart]);
  const signed = await new Blob([`${time}.`, content]).arrayBuffer();
  const digest = Uint8Array.from(hex.match(/../g) ?? [], (digits) => parseInt(digits, 16));
  const algorithm = { name: "HMAC", hash: "SHA-256" };
  const raw = new TextEncoder().encode(secret);
  const key = await crypto.subtle.importKey("raw", raw, algorithm, false, ["verify"]);
  if (!(await crypto.subtle.verify(algorithm, key, digest, signed))) {
    throw new WebhookError("the signature does not match the body and the secret");
  }
  if (!(Math.abs(Date.now() / 1000 - Number(time)) <= tolerance_s)) {
    throw new WebhookError(`the signature's time is more than ${tolerance_s} s from this clock`);
  }
  return parse(await content.text());
}
