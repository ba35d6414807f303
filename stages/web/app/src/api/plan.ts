// What a query reads, and what would make it cheaper: docs/reference/api/search.md#plans.

/** What a query reads by one access path. */
export interface PathRead {
  path: string;
  title: string;
  jobs: number;
  spans?: number;
  blocks?: number;
  bytes?: number;
}

/** Why an access path does not answer for some spans. Its sentences have code in backticks. */
export interface Obstacle {
  text: string;
  advice?: string;
}

export interface Plan {
  summary: string;
  reads: PathRead[];
  /** The summary names the first. */
  obstacles: Obstacle[];
  /** An earlier Tempo is asked, too. */
  asksHistory: boolean;
}
