// The colours of services. A name prefers the colour of its hash and takes the next free one, so few services never
// share one. The browser remembers the choice.

import { recall, remember } from "./storage";

/** `--service-0` and following in the style sheet. */
const COLORS = 10;
/** The first ones are told apart best, so they are used first. */
const BEST = 6;
const REMEMBERED_MAX = 500;

const chosen = new Map<string, number>(JSON.parse(recall("colors") ?? "[]"));

function hash(text: string): number {
  let value = 0;
  for (const letter of text) value = (Math.imul(value, 31) + (letter.codePointAt(0) ?? 0)) >>> 0;
  return value;
}

/** The number of a service's colour. */
export function colorIndex(service: string): number {
  const known = chosen.get(service);
  if (known !== undefined) return known;
  if (chosen.size >= REMEMBERED_MAX) return hash(service) % COLORS;
  const order = Array.from({ length: COLORS }, (_, at) => (at < BEST ? (hash(service) + at) % BEST : at));
  const uses = order.map((index) => [...chosen.values()].filter((used) => used === index).length);
  const index = order[uses.indexOf(Math.min(...uses))] ?? 0;
  chosen.set(service, index);
  remember("colors", JSON.stringify([...chosen].filter(([name]) => name.length < 200)));
  return index;
}

/** For CSS and SVG. */
export function serviceColor(service: string): string {
  return `var(--service-${colorIndex(service)})`;
}
