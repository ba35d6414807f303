// The colours of services. They follow from the names of all recent services, so colleagues see the same ones: in the
// order of the alphabet, each name takes the colour of its hash or else the next that is free.

import { createSignal } from "solid-js";
import { getJson } from "./api/http";
import { recall, remember } from "./storage";

/** `--service-0` and following in the style sheet. */
const COLORS = 10;
/** The first ones are told apart best, so they are used first. */
const BEST = 6;
const SERVICES_MAX = 500;
/** Milliseconds after which a name that has no colour of its own is a reason to ask again. */
const ASKED_EVERY = 30_000;

function hash(text: string): number {
  let value = 0;
  for (const letter of text) value = (Math.imul(value, 31) + (letter.codePointAt(0) ?? 0)) >>> 0;
  return value;
}

function assigned(names: string[]): Map<string, number> {
  const uses = Array.from({ length: COLORS }, () => 0);
  const color = (name: string): [string, number] => {
    const order = uses.map((_, at) => (at < BEST ? (hash(name) + at) % BEST : at));
    const index = order.find((index) => uses[index] === Math.min(...uses)) ?? 0;
    uses[index] = (uses[index] ?? 0) + 1;
    return [name, index];
  };
  return new Map(names.toSorted().map(color));
}

// The names of the last visit keep colours from changing while a view opens.
const [colors, setColors] = createSignal(assigned(recall("services")?.split("\n") ?? []));
let asked: number | undefined;

async function learn(): Promise<void> {
  asked = Date.now();
  const path = "v2/search/tag/resource.service.name/values";
  const { tagValues } = await getJson<{ tagValues: { value?: string }[] }>(path, { since: "1h", limit: SERVICES_MAX });
  const names = tagValues.flatMap(({ value }) => value || []);
  remember("services", names.join("\n"));
  setColors(assigned(names));
}

/** The number of a service's colour. Reactive. */
export function colorIndex(service: string): number {
  const known = colors().get(service);
  if (asked === undefined || (known === undefined && Date.now() - asked > ASKED_EVERY)) {
    learn().catch((error: unknown) => console.warn("Services have the colours of their hashes", error));
  }
  return known ?? hash(service) % COLORS;
}

/** For CSS and SVG. */
export function serviceColor(service: string): string {
  return `var(--service-${colorIndex(service)})`;
}
