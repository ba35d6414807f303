// The colours of services. A name prefers the colour of its hash and takes the next free one, so few services never
// share one. The browser remembers the choice.

/** `--service-0` and following in the style sheet. */
const COLORS = 10;
const REMEMBERED_MAX = 500;
const KEY = "vivace.colors";

const chosen = new Map<string, number>(JSON.parse(localStorage.getItem(KEY) ?? "[]"));

function hash(text: string): number {
  let value = 0;
  for (const letter of text) value = (Math.imul(value, 31) + (letter.codePointAt(0) ?? 0)) >>> 0;
  return value;
}

/** The number of a service's colour. */
export function colorIndex(service: string): number {
  const known = chosen.get(service);
  if (known !== undefined) return known;
  const preferred = hash(service) % COLORS;
  if (chosen.size >= REMEMBERED_MAX) return preferred;
  const uses = Array.from({ length: COLORS }, () => 0);
  for (const index of chosen.values()) uses[index] = (uses[index] ?? 0) + 1;
  let index = preferred;
  while (uses[index] !== Math.min(...uses)) index = (index + 1) % COLORS;
  chosen.set(service, index);
  localStorage.setItem(KEY, JSON.stringify([...chosen].filter(([name]) => name.length < 200)));
  return index;
}

/** For CSS and SVG. */
export function serviceColor(service: string): string {
  return `var(--service-${colorIndex(service)})`;
}
