// Times as people type them: the counterpart of `pipeline/read/input/src/time.rs`. Both are tested by its `cases.json`.
// Without an offset a time is in the browser's zone. One that daylight saving time skips or repeats is refused.

import { readDuration } from "./duration";

/** Why a string is not a valid time. */
export type NoTime = "unknown" | "early" | "skipped" | "repeated";

const MINUTE = 60_000;
const DAY = 1440 * MINUTE;
const DAYS: Record<string, number> = { yesterday: -1, today: 0, tomorrow: 1 };
/** A number below this counts seconds, and each three digits more make the unit a thousand times smaller. */
const SECONDS_MAX = 1e11;
const WRITTEN = new RegExp(
  [
    /^(?:(?<named>today|yesterday|tomorrow)|(?<date>\d{4}[-/]\d\d[-/]\d\d))?[ ,]*(?:at |t)?/,
    /(?:(?<hour>\d\d?)(?::(?<minute>\d\d?)(?::(?<second>\d\d?(?:[.,]\d*)?))?|(?= *[ap]m)) *(?<half>[ap]m)?)? */,
    /(?:(?<utc>z|utc|gmt)|(?:utc|gmt)?(?<sign>[+-]|(?<= ))(?<hours>\d\d):?(?<minutes>\d\d)?(?: [a-z]+)?)?$/,
  ]
    .map((part) => part.source)
    .join(""),
);

/** How long before now `now-1h` or `1h ago` is, in milliseconds. */
export function beforeNow(typed: string): number | undefined {
  const text = typed.trim();
  if (/^now$/i.test(text)) return 0;
  const [, sign, rest] = /^now *([-+ ]) *(.*)$/i.exec(text) ?? ["", "-", text.replace(/^-|ago$/, "")];
  const nanos = readDuration(rest ?? "");
  const length = nanos && nanos / 1e6;
  return length && sign !== "-" ? -length : length;
}

function unixTime(text: string): number | undefined {
  const number = /^\d+(\.\d*)?(e\d+)?$/.test(text) ? Number(text) : Number.NaN;
  if (!(number < 1e19)) return undefined;
  return (number * 1000) / ([1, 1e3, 1e6].find((size) => number / size < SECONDS_MAX) ?? 1e9);
}

const offsetAt = (time: number): number => -new Date(time).getTimezoneOffset() * MINUTE;

/** `wall` is what a clock shows, counted as if it were in UTC. */
function local(wall: number, isStartOfDay: boolean): number | NoTime {
  const offsets = [...new Set([offsetAt(wall - DAY), offsetAt(wall + DAY)])];
  const times = offsets.map((offset) => wall - offset);
  const [first, second] = times.filter((time) => time + offsetAt(time) === wall);
  // Where clocks change at midnight, a day still has one start.
  if (isStartOfDay) return first ?? times[0] ?? "unknown";
  return second === undefined ? (first ?? "skipped") : "repeated";
}

/** Milliseconds since midnight; not a number if there is no such time of day. */
function clock({ hour = "0", minute = "0", second = "0", half }: Partial<Record<string, string>>): number {
  const [hours, minutes, seconds] = [Number(hour), Number(minute), Number(second.replace(",", "."))];
  if (hours > (half ? 12 : 23) || (half && hours === 0) || minutes > 59 || seconds >= 60) return Number.NaN;
  return ((half ? (hours % 12) + (half === "pm" ? 12 : 0) : hours) * 60 + minutes) * MINUTE + seconds * 1000;
}

function written(text: string, now: number, isUtc: boolean): number | NoTime {
  const parts = WRITTEN.exec(text.toLowerCase())?.groups ?? {};
  const { named, date, hour, utc, sign, hours, minutes = "0" } = parts;
  if (!(hour || ((named || date) && !hours)) || Number(hours) > 23 || Number(minutes) > 59) return "unknown";
  const ahead =
    utc || (isUtc && !hours)
      ? 0
      : hours
        ? (sign === "-" ? -1 : 1) * (Number(hours) * 60 + Number(minutes)) * MINUTE
        : undefined;
  const today = Math.floor((now + (ahead ?? offsetAt(now))) / DAY);
  const day = date ? Date.parse(date.replaceAll("/", "-")) : (today + (DAYS[named ?? "today"] ?? 0)) * DAY;
  const wall = day + clock(parts);
  if (Number.isNaN(wall) || (date && new Date(day).getUTCDate() !== Number(date.slice(-2)))) return "unknown";
  return ahead === undefined ? local(wall, !hour) : wall - ahead;
}

/** Unix milliseconds. With `isUtc`, a time without an offset is in UTC. */
export function readTime(typed: string, now: number, isUtc = false): number | NoTime {
  const text = typed.replace(/^[\s"',]+|[\s"',]+$/g, "");
  const before = beforeNow(text);
  const time = unixTime(text) ?? (before === undefined ? written(text, now, isUtc) : now - before);
  return typeof time === "string" ? time : time < 0 ? "early" : Math.round(time);
}
