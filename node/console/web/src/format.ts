/** Numbers, times and sizes as text. */
import { count } from "./texts";

const number = new Intl.NumberFormat("en", { maximumFractionDigits: 1 });
const clock = new Intl.DateTimeFormat("en-GB", { timeStyle: "medium" });
const date = new Intl.DateTimeFormat("en-GB", { dateStyle: "medium", timeStyle: "medium" });
const zoned = new Intl.DateTimeFormat("en-GB", {
  day: "numeric",
  month: "short",
  hour: "2-digit",
  minute: "2-digit",
  timeZoneName: "short",
});
const relative = new Intl.RelativeTimeFormat("en", { numeric: "auto", style: "narrow" });

export function amount(value: number): string {
  return number.format(value);
}

/** Cuts a score or a total to three decimals, so that only a full one looks full. */
export function roundedDown(score: number): number {
  return Math.floor(Math.round(score * 1e6) / 1000) / 1000;
}

/** "66.6 %", from a score. */
export function percent(score: number): string {
  return `${number.format(roundedDown(score) * 100)} %`;
}

/** "14 ms", "1.2 s", "3 min", "2.5 h". */
export function duration(ms: number): string {
  if (ms < 1000) {
    return `${Math.round(ms)} ms`;
  }
  if (ms < 120_000) {
    return `${number.format(ms / 1000)} s`;
  }
  if (ms < 7_200_000) {
    return `${number.format(ms / 60_000)} min`;
  }
  return `${number.format(ms / 3_600_000)} h`;
}

/** "80 bytes", "900 KB", "12 MB", from KiB. */
export function size(kib: number): string {
  if (kib > 0 && kib < 1) {
    return count(Math.round(kib * 1024), "byte");
  }
  const units = ["KB", "MB", "GB", "TB"];
  let value = kib;
  let unit = 0;
  while (value >= 1000 && unit < units.length - 1) {
    value /= 1024;
    unit += 1;
  }
  return `${value < 10 ? number.format(value) : Math.round(value)} ${units[unit]}`;
}

/** "12:30:05" today, otherwise with the date. */
export function time(iso: string): string {
  const at = new Date(iso);
  const isToday = at.toDateString() === new Date().toDateString();
  return (isToday ? clock : date).format(at);
}

export function fullTime(iso: string): string {
  return date.format(new Date(iso));
}

/** "31 Jan, 23:59 CET". */
export function zonedTime(iso: string): string {
  return zoned.format(new Date(iso));
}

function distance(seconds: number): string {
  const length = Math.abs(seconds);
  if (length < 60) {
    return relative.format(seconds, "second");
  }
  if (length < 3600) {
    return relative.format(Math.trunc(seconds / 60), "minute");
  }
  if (length < 86_400) {
    return relative.format(Math.trunc(seconds / 3600), "hour");
  }
  return relative.format(Math.trunc(seconds / 86_400), "day");
}

const secondsTo = (iso: string, now: number): number =>
  Math.round((new Date(iso).getTime() - now) / 1000);

/** "5 min ago". */
export function ago(iso: string, now: number): string {
  return distance(Math.min(0, secondsTo(iso, now)));
}

/** "in 5 days". */
export function ahead(iso: string, now: number): string {
  return distance(Math.max(0, secondsTo(iso, now)));
}

/** Begins with a capital letter. Messages of the API do not. */
export function sentence(text: string): string {
  return text.charAt(0).toUpperCase() + text.slice(1);
}

/** Shows control characters, which could hide or change text, as visible signs. */
export function visible(text: string): string {
  return text.replace(/\r\n/g, "\n").replace(/\p{Cc}/gu, (character) => {
    const code = character.charCodeAt(0);
    if (character === "\n" || character === "\t" || code >= 0x80) {
      return character;
    }
    return code === 0x7f ? "\u2421" : String.fromCharCode(0x2400 + code);
  });
}

/** Like `visible`, but leaves out the colour codes of terminals. */
export function uncoloured(text: string): string {
  return visible(text).replace(/␛\[[\d;]*m(?:␛\[K)?/g, "");
}
