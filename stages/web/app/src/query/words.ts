// Turns words such as `checkout slow` into TraceQL. Rules take the words from left to right; the first that fits wins.

import { attributeName, queryOf, quote } from "./conditions";
import {
  closest,
  constantsOf,
  FUNCTIONS,
  isDuration,
  type Known,
  keyOf,
  nameFor,
  nameLike,
  SERVICE,
  servicesFor,
} from "./known";

export interface Meaning {
  query: string;
  slowest: boolean;
  /** The time range, if the words name one: `2h`. */
  last?: string;
}

/** What has been understood so far. */
interface Reading {
  known: Known;
  conditions: string[];
  /** Alternatives, as a span has only one service. */
  services: string[];
  /** Words that no rule knows. */
  others: string[];
  slowest: boolean;
  last?: string;
}

/** Gets the groups of its pattern. Returns `false` if the words are not for it after all. */
type Rule = [RegExp, (reading: Reading, ...groups: string[]) => unknown];

const PEERS = ["span.service.peer.name", "span.peer.service", "span.server.address"];
const ID_ATTRIBUTES_MAX = 12;
/** More unknown words than this are a message that somebody pasted, and are searched in their order. */
const LOOSE_WORDS_MAX = 2;
const UNIT = "(?:ns|[uµμ]s|ms|millis(?:econds?)?|s|secs?|seconds?|m|mins?|minutes?|h|hours?)";
const DURATION = String.raw`\d*\.?\d+\s*${UNIT}`;
const PHRASE = `"(?:[^"\\\\]|\\\\.)*"|'[^']*'|“[^”]*”|\`[^\`]*\``;
const FAILED = "errors?|errored|err|fail(?:s|ed|ing|ures?)?|broken|exceptions?";
const FILLERS = `&&|a|all|an|and|any|are|at|by|calls?|find|for|from|in|is|me|not|of|on|or|requests?|services?|show|spans?|\
that|the|to|took|traces?|was|what|where|which|why|with`;

/** Whether a string is words, as opposed to TraceQL or an attempt at it. */
export function isWords(text: string): boolean {
  const bare = text.replace(new RegExp(PHRASE, "g"), '""').trim();
  if (bare === "" || /^([{(]|\/[/*])|\|/.test(bare) || FUNCTIONS.includes(/^(\w+)\(/.exec(bare)?.[1] ?? ""))
    return false;
  return !/^[\d.]+\w*\s*[-+*/<>=!]+\s*(\(|\w+\()/.test(bare) && !(bare.endsWith("}") && !/\{\w+\}$/.test(bare));
}

/** Whether words are only services, `slow` and `error`. No other names have to be waited for then. */
export function needsOnlyServices(words: string, services: string[]): boolean {
  const common = new RegExp(`^(slow|${FAILED})$`, "i");
  return words.split(/\s+/).every((word) => common.test(word) || services.includes(word));
}

function rule(pattern: string, apply: Rule[1]): Rule {
  return [new RegExp(String.raw`^(?:${pattern})[,;:?!.]*(?:\s+|$|(?=[<>]=?\s*\d))`, "iu"), apply];
}

function add(reading: Reading, ...alternatives: string[]): void {
  reading.conditions.push(alternatives.join(" || "));
}

const RULES: Rule[] = [
  rule(`(${PHRASE})`, (reading, phrase) => {
    const text = unquoted(phrase);
    const name = reading.known.spanNames.find((name) => name.toLowerCase() === text.toLowerCase());
    if (reading.known.services.includes(text)) reading.services.push(text);
    else if (name) add(reading, `name = ${quote(name)}`);
    else if (text) add(reading, ...containing([text], reading.known));
  }),
  rule(String.raw`(?:last|past)\s+([1-9]\d{0,3})?\s*(m|h|d)(?:ins?|inutes?|ours?|ays?)?`, (reading, count, unit) => {
    reading.last = `${count || 1}${unit.toLowerCase()}`;
  }),
  rule(String.raw`between\s+(${DURATION})\s+and\s+(${DURATION})`, (reading, from, to) =>
    add(reading, `duration >= ${durationOf(from)} && duration <= ${durationOf(to)}`),
  ),
  rule(String.raw`(?:(?:duration|latency)\s*)?([<>]=?)\s*(${DURATION}|\d*\.?\d+)`, (reading, operator, length) =>
    add(reading, `duration ${operator} ${durationOf(length)}`),
  ),
  rule(String.raw`(?:(?:faster|shorter|less)\s+than|under|below)\s+(${DURATION})`, (reading, length) =>
    add(reading, `duration < ${durationOf(length)}`),
  ),
  rule(String.raw`(?:(?:slower|longer|more)\s+than|over|above)\s+(${DURATION})`, (reading, length) =>
    add(reading, `duration > ${durationOf(length)}`),
  ),
  rule(`(${DURATION})`, (reading, length) =>
    // In a pasted message, it is a part of the text.
    reading.others.length > LOOSE_WORDS_MAX - 1 ? false : add(reading, `duration >= ${durationOf(length)}`),
  ),
  rule(String.raw`(?:(?:http|status|code)[\s=:]+)*([1-5](?:\d\d|xx))`, (reading, code) =>
    add(reading, ...statusCode(code, reading.known)),
  ),
  rule(
    String.raw`([\p{L}_.][\p{L}\d_.:-]*)\s*(=~|!~|[!<>=]=|[=<>])\s*(${PHRASE}|${DURATION}|[^\s,]+)`,
    (reading, key, operator, value) => {
      // `checkout > 1s` is a word and a duration.
      if (/^[<>]/.test(operator) && durationOf(value) && !key.includes(".") && !nameFor(key, reading.known))
        return false;
      return add(reading, comparison(key, operator.replace("==", "="), value, reading.known));
    },
  ),
  rule(String.raw`([\w.]+):(${PHRASE}|[^\s,]+)`, (reading, key, value) =>
    nameFor(key, reading.known) ? add(reading, comparison(key, "=", value, reading.known)) : false,
  ),
  rule(String.raw`(\w+)\s+(?:id\s+)?(?![1-5](?:\d\d|xx)\b|${DURATION}\b)#?([\w-]*\d[\w-]*)`, (reading, owner, id) => {
    const name = reading.known.attributes.find((name) => new RegExp(`\\.${owner}[._]?id$`, "i").test(name));
    return name ? add(reading, ...literals(id).map((value) => `${name} = ${value}`)) : false;
  }),
  rule("slow(?:est|er|ly|ness)?|longest|latency", (reading) => {
    reading.slowest = true;
  }),
  rule(String.raw`(?:no|not|without)\s+(?:${FAILED})|ok|success(?:ful)?`, (reading) => add(reading, "status != error")),
  rule(FAILED, (reading) => add(reading, "status = error")),
  rule(String.raw`(?:(?:not|without|except)\s+|[-!])(\S+?)`, (reading, word) => {
    const services = servicesFor(word, reading.known.services);
    return services.length > 0 && add(reading, services.map((name) => `${SERVICE} != ${quote(name)}`).join(" && "));
  }),
  rule(FILLERS, () => true),
  rule(String.raw`(?:(GET|POST|PUT|PATCH|DELETE|HEAD)\s+)?(?:https?://[^/\s]+)?(/[^\s?]*?)(?:\?\S*)?`, request),
  rule(String.raw`(\S+?)`, word),
];

export function understand(words: string, known: Known): Meaning {
  const reading: Reading = { known, conditions: [], services: [], others: [], slowest: false };
  for (let rest = words.trim(); rest !== ""; ) rest = rest.slice(spanName(reading, rest) ?? take(reading, rest)).trim();
  const { services, conditions, others, slowest, last } = reading;
  const texts = others.length > LOOSE_WORDS_MAX ? [others] : others.map((other) => [other]);
  const all = [
    [...new Set(services)].map((name) => `${SERVICE} = ${quote(name)}`).join(" || "),
    ...conditions,
    ...texts.map((text) => containing(text, known).join(" || ")),
  ];
  return { query: queryOf([...new Set(all)]), slowest, ...(last ? { last } : {}) };
}

/** Applies the first rule that fits, and returns how many characters it took. The last rule fits any word. */
function take(reading: Reading, rest: string): number {
  for (const [pattern, apply] of RULES) {
    const match = pattern.exec(rest);
    if (match && apply(reading, ...match.slice(1).map((group) => group ?? "")) !== false) return match[0].length;
  }
  return rest.length;
}

/** Takes the longest name of a span that has several words. */
function spanName(reading: Reading, rest: string): number | undefined {
  const text = `${rest.toLowerCase()} `;
  const [name] = reading.known.spanNames
    .filter((name) => /\S \S/.test(name) && text.startsWith(`${name.toLowerCase()} `))
    .sort((a, b) => b.length - a.length);
  if (name) add(reading, `name = ${quote(name)}`);
  return name?.length;
}

function word(reading: Reading, typed: string): void {
  const { services, spanNames, exceptionTypes, attributes } = reading.known;
  const lower = typed.toLowerCase();
  const isLastPart = (name: string): boolean =>
    [name, name.split(/[./]/).at(-1)].some((part) => part?.toLowerCase() === lower);
  const names = spanNames.filter((name) => name.toLowerCase().includes(lower));
  const [name, type] = [names.length === 1 ? names.find(isLastPart) : undefined, exceptionTypes.find(isLastPart)];
  // A word that the data has is no typo, and short words are too much alike: `card` is not `cart`.
  const misspelt = names.length === 0 && typed.length >= 5 ? closest(typed, services) : undefined;
  const meant = servicesFor(typed, services);
  const ids = attributes.filter((name) => /^span\..*([._]id|Id)$/.test(name)).sort((a, b) => a.length - b.length);
  const systems = reading.known.systems.filter(({ value }) =>
    typed.length >= 5 ? value.startsWith(lower) : value === lower,
  );
  // The map names what sends no spans by these attributes.
  const hosts = /^[\w-]+(\.[\w-]+)+$/.test(typed) ? present(PEERS, reading.known) : [];
  if (meant.length > 0) reading.services.push(...meant);
  else if (systems.length > 0) add(reading, ...systems.map(({ attribute, value }) => `${attribute} = ${quote(value)}`));
  else if (name) add(reading, `name = ${quote(name)}`);
  else if (type) add(reading, `event.exception.type = ${quote(type)}`);
  else if (hosts.length > 0)
    add(reading, ...hosts.map((host) => `${host} = ${quote(typed)}`), ...containing([typed], reading.known));
  else if (misspelt) reading.services.push(misspelt);
  else if (ids.length > 0 && reading.others.length === 0 && names.length === 0 && /^(?=.*\d\d)[\w-]{4,}$/.test(typed)) {
    const equal = ids.slice(0, ID_ATTRIBUTES_MAX).flatMap((id) => literals(typed).map((value) => `${id} = ${value}`));
    add(reading, ...equal, `statusMessage =~ ${pattern([typed])}`);
  } else reading.others.push(typed);
}

function request(reading: Reading, method: string, path: string): void {
  const paths = present(["span.url.path", "span.http.target"], reading.known);
  if (method) add(reading, `name =~ ${quote(`${method.toUpperCase()}.*`)}`);
  add(reading, ...["name", ...paths].map((name) => `${name} =~ ${pattern([path])}`));
}

function present(names: string[], known: Known): string[] {
  return names.filter((name) => known.attributes.includes(name));
}

/** A string as a regular expression. */
export function escaped(text: string): string {
  return text.replace(/[\\.+*?()|[\]{}^$]/g, "\\$&");
}

/** Matches strings that have these parts in this order, in any case and on any line. */
function pattern(parts: string[]): string {
  return quote(`(?is).*${parts.map(escaped).join(".*")}.*`);
}

function containing(parts: string[], known: Known): string[] {
  const names = ["name", "statusMessage", ...present(["event.exception.message"], known)];
  return names.map((name) => `${name} =~ ${pattern(parts)}`);
}

/** From Zipkin, a status code is a string. */
function statusCode(code: string, known: Known): string[] {
  const names = present(["span.http.response.status_code", "span.http.status_code"], known);
  const hundred = Number(code[0]) * 100;
  return (names.length ? names : ["span.http.response.status_code"]).map((name) => {
    if (!/x/i.test(code)) return `${name} = ${code} || ${name} = "${code}"`;
    return `(${name} >= ${hundred} && ${name} < ${hundred + 100}) || ${name} =~ "${code[0]}.."`;
  });
}

/** `1.5 seconds` as `1.5s`. A number alone is milliseconds. */
function durationOf(text: string): string | undefined {
  const [, number, unit = "ms"] = new RegExp(String.raw`^(\d*\.?\d+)\s*(${UNIT})?$`, "i").exec(text) ?? [];
  const short = unit.toLowerCase().replace(/^milli.*/, "ms");
  return number && number.replace(/^\./, "0.") + (/^.s$/.test(short) ? short : short[0]);
}

function unquoted(value: string): string {
  if (!new RegExp(`^(?:${PHRASE})$`).test(value)) return value;
  return value.startsWith('"') ? value.slice(1, -1).replace(/\\(["\\])/g, "$1") : value.slice(1, -1);
}

/** Programs send `17` and `true` as strings, too. */
function literals(value: string): string[] {
  return /^(-?(0|[1-9]\d{0,17})(\.\d+)?|true|false)$/.test(value) ? [value, quote(value)] : [quote(unquoted(value))];
}

function comparison(key: string, operator: string, value: string, known: Known): string {
  const text = unquoted(value);
  if (/^error=true$/i.test(key + operator + text)) return "status = error";
  const written = key === keyOf(key) ? attributeName("span", key).slice("span".length) : key;
  const name = nameLike(key, known) ?? written;
  const constants = constantsOf(name);
  if (constants) return `${name} ${operator} ${closest(text, constants) ?? quote(text)}`;
  if (isDuration(name)) return `${name} ${operator} ${durationOf(text) ?? text}`;
  if (operator.endsWith("~")) return `${name} ${operator} ${quote(text)}`;
  if (/^[<>]/.test(operator)) return `${name} ${operator} ${literals(value)[0]}`;
  if (value === "nil") return `${name} ${operator} nil`;
  if (text === value && text.includes("*")) {
    return `${name} ${operator[0]}~ ${quote(text.split("*").map(escaped).join(".*"))}`;
  }
  const spelled = {
    [SERVICE]: servicesFor(text, known.services),
    name: known.spanNames.filter((name) => name.toLowerCase() === text.toLowerCase()),
  }[name];
  const values = spelled?.length ? spelled.map(quote) : name.includes(".") ? literals(value) : [quote(text)];
  // A value is unequal only to values of its own type, so these are alternatives, too.
  return values.map((one) => `${name} ${operator} ${one}`).join(operator === "!=" && spelled?.length ? " && " : " || ");
}
