// What the server said against a query. Views set it, and the search box shows it.

import { createSignal } from "solid-js";

export interface Problem {
  query: string;
  message: string;
}

export const [problem, setProblem] = createSignal<Problem>();
