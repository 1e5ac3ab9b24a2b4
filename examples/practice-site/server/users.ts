/** Anonymous visitors. Replace this file with the sign-in of your site. */
import { createHash, randomBytes } from "node:crypto";
import type { IncomingMessage, ServerResponse } from "node:http";

const YEAR_S = 365 * 86_400;

/** Returns the ID of the user who sent a request. A new visitor gets a cookie. */
export function identify(request: IncomingMessage, response: ServerResponse): string {
  let secret = /(?:^|; )visitor=(\w+)/.exec(request.headers.cookie ?? "")?.[1];
  if (!secret) {
    secret = randomBytes(16).toString("hex");
    response.setHeader(
      "Set-Cookie",
      `visitor=${secret}; Max-Age=${YEAR_S}; HttpOnly; SameSite=Lax`,
    );
  }

  // The ID appears in results and usage, so it must not reveal the cookie.
  return `guest-${createHash("sha256").update(secret).digest("hex").slice(0, 16)}`;
}
