// Writes the server's sentences from their parts: operations without their packages, times in the chosen zone.

import type { SentencePart } from "./api/types";
import { time, withShortNames } from "./format";

/** Some sentences have no parts, such as the detail of a stall or of an alert. Such a sentence is one part. */
export function partsOf(text: string, parts: SentencePart[] | undefined): SentencePart[] {
  return parts?.length ? parts : [{ kind: "text", text }];
}

/** The words of a part as the page shows them. Reactive. */
export function wordsOf(part: SentencePart): string {
  if (part.timeMs !== undefined) return time(part.timeMs);
  return part.kind === "operation" || part.kind === "subject" ? withShortNames(part.text) : part.text;
}

/** A sentence as the page shows it. Reactive. */
export function sentence(text: string, parts: SentencePart[] | undefined): string {
  return partsOf(text, parts).map(wordsOf).join("");
}
