// The parts of the server's sentences. `pipeline/formats/api/src/explain/sentence.rs` describes the fields.

export interface SentencePart {
  kind: "text" | "operation" | "subject" | "figure" | "time";
  text: string;
  timeMs?: number;
}

/** What is wrong with a query, and what to ask instead: `pipeline/formats/api/src/suggestion.rs`. */
export interface Suggestion {
  text: string;
  query?: string;
}
