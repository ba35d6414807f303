// The search box of the header, and the line below it.

import type { JSX } from "solid-js";
import { go, href, param } from "../address";

export function SearchBox(): JSX.Element {
  return (
    <input
      class="field"
      aria-label="Search"
      value={param("q") ?? ""}
      onKeyDown={(event) => event.key === "Enter" && go(href("search", { q: event.currentTarget.value }))}
    />
  );
}

export function Understood(): JSX.Element {
  return undefined;
}
