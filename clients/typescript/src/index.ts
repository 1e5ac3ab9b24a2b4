export type { Attachment } from "./attachment.js";
export { Client, type BatchOptions } from "./client.js";
export * from "./errors.js";
export type * from "./options.js";
export type * from "./results.js";
export { Session } from "./session.js";
export type { TokenSource } from "./token.js";
export type { ClientOptions } from "./transport.js";
export { verifyWebhook, type WebhookOptions } from "./webhooks.js";
