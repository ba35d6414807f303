// Finds where a query is wrong, and what its author may have meant.

import { quote } from "./conditions";
import {
  ALL_INTRINSICS,
  CONSTANTS,
  closest,
  constantsOf,
  FUNCTIONS,
  isDuration,
  type Known,
  nameLike,
  servicesFor,
} from "./known";
import { type Token, tokensOf } from "./tokens";
import { durationOf } from "./words";

/** Characters `[from, to)` of a query. */
export interface Place {
  from: number;
  to: number;
}

interface Edit extends Place {
  insert: string;
  /** Why a query that the server accepts is probably not what was meant. */
  doubt?: string;
}

export interface Correction {
  /** The whole query, with all that was found corrected. */
  query: string;
  /** What to show of it: the new part, if that tells enough. */
  label: string;
  /** Of the first thing that is wrong. */
  place: Place;
  doubt?: string;
}

/** A token with what is around it. */
interface Spot {
  query: string;
  known: Known;
  token: Token;
  before: Token | undefined;
  after: Token | undefined;
  /** The name that the token is compared with. */
  subject: string | undefined;
  inFilter: boolean;
}

const EDITS_MAX = 16;
const COMPARISON = /^(=|!=|[<>]=?|[=!]~)$/;
const NUMBER = /^(\d*\.?\d*(e[+-]?\d+)?|(\d*\.?\d+([nuµμm]?s|[mhdwy]))+)$/i;
const BARE_VALUE = /^(?:'[^']*'|[“„][^”“]*[”“]|(?:\{\w+\}|[^&|})])+?(?=\s*(?:[&|})]|$)|\s+(?:and|or)\s))/i;
const OPERATORS = new Map([
  ["and", "&&"],
  ["or", "||"],
  ["&", "&&"],
  ["|", "||"],
  [",", "&&"],
  ["==", "="],
  ["===", "="],
  ["!==", "!="],
  ["<>", "!="],
  ["=>", ">="],
  ["=<", "<="],
  ["~=", "=~"],
  ["~", "=~"],
]);

/** The server's message without its prefix, and the characters that it points at. */
export function explain(query: string, message: string): { text: string; place?: Place } {
  const [, line, column, rest] = /parse error at line (\d+), col (\d+): (.*)/s.exec(message) ?? [];
  // A message may begin with a name of the query, which keeps its case.
  const text = (rest ?? message.replace(/^.*?invalid query: /s, "")).replace(
    /^(?=(?:un\w+|expected|cannot|the|bad|a) )./,
    (first) => first.toUpperCase(),
  );
  if (!rest) return { text };
  const lines = query.split("\n");
  const start = lines.slice(0, Number(line) - 1).reduce((sum, { length }) => sum + length + 1, 0);
  const at = start + [...(lines[Number(line) - 1] ?? "")].slice(0, Number(column) - 1).join("").length;
  const tokens = tokensOf(query);
  const token = tokens.find(({ to }) => to > at) ?? tokens.at(-1);
  return { text, place: token && { from: token.from, to: token.to } };
}

export function correction(query: string, known: Known): Correction | undefined {
  const edits: Edit[] = [];
  let corrected = query;
  for (let edit = firstEdit(query, known); edit && edits.length < EDITS_MAX; edit = firstEdit(corrected, known)) {
    edits.push(edit);
    corrected = corrected.slice(0, edit.from) + edit.insert + corrected.slice(edit.to);
  }
  const [first] = edits;
  const lacksValue = tokensOf(corrected).some(
    ({ text }, at, all) => text === "}" && COMPARISON.test(all[at - 1]?.text ?? ""),
  );
  if (!first || lacksValue) return undefined;
  const onlyQuotes = first.insert === quote(query.slice(first.from, first.to));
  const part = onlyQuotes ? `${first.insert}, in quotes` : first.insert;
  const label = edits.length === 1 && /\w/.test(first.insert) ? part : corrected;
  return { query: corrected, label, place: { from: first.from, to: first.to }, doubt: first.doubt };
}

function firstEdit(query: string, known: Known): Edit | undefined {
  const tokens = tokensOf(query);
  const open: string[] = [];
  const first = tokens.find(({ text }) => text !== "(");
  if (!first) return undefined;
  if (first.kind !== "number" && !["{", ...FUNCTIONS].includes(first.text)) return braces(query, tokens);
  for (const [at, token] of tokens.entries()) {
    const [before, after, inFilter] = [tokens[at - 1], tokens[at + 1], open.includes("}")];
    const subject = inFilter && COMPARISON.test(before?.text ?? "") ? tokens[at - 2]?.text : undefined;
    const spot = { query, known, token, before, after, subject, inFilter };
    const edit = operator(spot) ?? (subject ? value(spot, subject) : name(spot));
    if (edit && edit.insert !== query.slice(edit.from, edit.to)) return edit;
    if (token.text === "with" && token.depth === 0) return undefined;
    if (token.text === "}" && open.at(-1) === ")") return { from: before?.to ?? 0, to: before?.to ?? 0, insert: ")" };
    if (token.text === "{" || token.text === "(") open.push(token.text === "{" ? "}" : ")");
    else if (token.text === open.at(-1)) open.pop();
    else if (token.text === "}" || token.text === ")") return { from: before?.to ?? 0, to: token.to, insert: "" };
  }
  const end = tokens.at(-1)?.to ?? 0;
  return open.length ? { from: end, to: end, insert: open.at(-1) === "}" ? " }" : ")" } : undefined;
}

/** Puts braces around what is before the first stage. */
function braces(query: string, tokens: Token[]): Edit {
  const stage = tokens.find(({ text }, at) => text === "|" && FUNCTIONS.includes(tokens[at + 1]?.text ?? ""));
  const filter = query.slice(0, stage?.from).trimEnd();
  return { from: 0, to: filter.length, insert: `{ ${filter.replace(/(?<!\{\w+)\}$/, "").trim()} }` };
}

function operator({ query, token, before, after, subject, inFilter }: Spot): Edit | undefined {
  const { from } = token;
  if (subject || (!inFilter && token.kind !== "word")) return undefined;
  if (token.text === "|" && FUNCTIONS.includes(after?.text ?? "")) return { from, to: from, insert: "} " };
  const written = /^[=!<>~]+/.exec(query.slice(from))?.[0] ?? token.text;
  const insert = OPERATORS.get(written.toLowerCase());
  if (insert) return { from, to: from + written.length, insert: written === "," ? ` ${insert}` : insert };
  if (token.text === "&&" && after?.text === "}") return { from: before?.to ?? from, to: token.to, insert: "" };
  const follows = before?.kind === "text" || before?.kind === "number" || CONSTANTS.includes(before?.text ?? "");
  const isName = token.kind === "word" || token.kind === "attribute";
  return inFilter && follows && isName ? { from, to: from, insert: "&& " } : undefined;
}

function name({ query, known, token, after, inFilter }: Spot): Edit | undefined {
  const { from, to, text } = token;
  if (token.kind === "attribute") {
    const has = (name: string): boolean => name === text || (text.startsWith(".") && name.replace(/^\w+/, "") === text);
    const unsure = known.attributes.length === 0 || /^parent\.|"/.test(text);
    const insert = unsure || known.attributes.some(has) ? undefined : nameLike(text, known);
    return insert ? { from, to, insert, doubt: `No span of this time range has ${text}` } : undefined;
  }
  if (token.kind !== "word") return undefined;
  if (!inFilter && (after?.text === "(" || token.depth === 0)) {
    const insert = closest(text, FUNCTIONS);
    return insert ? { from, to, insert } : undefined;
  }
  const written = /^[\p{L}\d_:]+(?:[.-][\p{L}\d_]+)*/u.exec(query.slice(from))?.[0] ?? text;
  const isWhole = written === text || /^-\d/.test(written.slice(text.length));
  if (isWhole && [...ALL_INTRINSICS, ...CONSTANTS, "parent"].includes(text)) return undefined;
  return { from, to: from + written.length, insert: nameLike(written, known) ?? `.${written}` };
}

function value(spot: Spot, subject: string): Edit | undefined {
  const { query, known, token, before, after } = spot;
  const { from, kind } = token;
  if (kind === "attribute" || /^[-(!}]$/.test(token.text) || ALL_INTRINSICS.includes(token.text)) return name(spot);
  const isClosed = kind === "text" && /^("([^"\\]|\\.)*"|`[^`]*`)$/s.test(token.text);
  const written = isClosed ? token.text : BARE_VALUE.exec(query.slice(from))?.[0];
  if (!written) return undefined;
  const text = written.replace(/^["`'“„]|["`'”“]$/g, "");
  const edit = (insert: string, doubt?: string): Edit => ({ from, to: from + written.length, insert, doubt });
  const constant = closest(text.replace(/^fail.*/i, "error"), constantsOf(subject) ?? []);
  if (constant) return edit(constant);
  const duration = isDuration(subject) ? durationOf(text) : undefined;
  if (duration && !/^\d+$/.test(written))
    return NUMBER.test(written) && !/[A-Z]/.test(written) ? undefined : edit(duration);
  if (duration && /^[1-9]\d{0,3}$/.test(written)) return edit(duration, "A duration without a unit is in nanoseconds");
  if (subject.endsWith(".service.name") && before?.text === "=" && text && !known.services.includes(text)) {
    const service = servicesFor(text, known.services)[0] ?? closest(text, known.services);
    if (service) return edit(quote(service), `No service of this time range is called ${quote(text)}`);
  }
  if (isClosed) {
    const hasBadEscape = written.startsWith('"') && /\\[^abfnrtvxuU0-7"']/.test(text.replaceAll("\\\\", ""));
    return hasBadEscape ? edit(quote(text)) : undefined;
  }
  const isLiteral = kind === "number" ? NUMBER.test(token.text) : CONSTANTS.includes(token.text);
  const goesOn = after?.from === token.to && after.kind === "attribute";
  const wantsText = /^(name|statusMessage|rootName|rootServiceName)$/.test(subject) && token.text !== "nil";
  return (isLiteral && !goesOn && !wantsText) || constantsOf(subject) ? undefined : edit(quote(text));
}
