// Durations as people type them: the counterpart of `pipeline/base/model/src/duration_text.rs`.
// `pipeline/read/input/cases.json` tests both. The browser has no parser for this grammar.

const SECOND = 1e9;
const UNITS: [RegExp, number][] = [
  [/^(ns|nsecs?|nanos?|nanoseconds?)$/i, 1],
  [/^([uµμ]s|[uµμ]secs?|micros?|microseconds?)$/i, 1e3],
  [/^(ms|msecs?|millis?|milliseconds?)$/i, 1e6],
  [/^(s|secs?|seconds?)$/i, SECOND],
  // A month has 30.44 days. `M` comes first, because minutes may have either case.
  [/^M$/, 2_630_016 * SECOND],
  [/^(mos?|months?)$/i, 2_630_016 * SECOND],
  [/^(m|mins?|minutes?)$/i, 60 * SECOND],
  [/^(h|hrs?|hours?)$/i, 3600 * SECOND],
  [/^(d|days?)$/i, 86_400 * SECOND],
  [/^(w|wks?|weeks?)$/i, 7 * 86_400 * SECOND],
  [/^(y|yrs?|years?)$/i, 365.25 * 86_400 * SECOND],
];

function unitLength(unit: string): number {
  return UNITS.find(([names]) => names.test(unit))?.[1] ?? Number.NaN;
}

/** Nanoseconds. Only 0 needs no unit. */
export function readDuration(typed: string): number | undefined {
  const text = typed.replace(/\s/g, "");
  if (text === "0") return 0;
  if (!/^([\d.]+[^\d.]+)+$/.test(text)) return undefined;

  // `1H30M` might mean minutes or months.
  const units = text.split(/[\d.]+/).slice(1);
  if (units.includes("M") && units.some((unit) => unit !== "M" && unit !== unit.toLowerCase())) return undefined;

  const numbers = text.split(/[^\d.]+/);
  const nanos = units.reduce((sum, unit, index) => sum + Math.round(Number(numbers[index]) * unitLength(unit)), 0);
  return Number.isFinite(nanos) ? nanos : undefined;
}
