// The parts of the server's sentences. `pipeline/formats/api/src/explain/sentence.rs` describes the fields.

export interface SentencePart {
  kind: "text" | "operation" | "subject" | "figure" | "time";
  text: string;
  timeMs?: number;
}
