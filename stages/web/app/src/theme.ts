// Light or dark: as the system says, or as the person chose.

import { createEffect, createRoot, createSignal } from "solid-js";
import { recall, remember } from "./storage";

const system = matchMedia("(prefers-color-scheme: dark)");
const [systemDark, setSystemDark] = createSignal(system.matches);
const [choice, setChoice] = createSignal(recall("theme"));
system.addEventListener("change", () => setSystemDark(system.matches));

const [dark, setDark] = createSignal(false);
createRoot(() =>
  createEffect(() => {
    const wanted = choice() ? choice() === "dark" : systemDark();
    document.documentElement.dataset.theme = wanted ? "dark" : "light";
    // Only now do the variables have their new values.
    setDark(wanted);
  }),
);

export { dark };

/** Switching back to the system's choice follows the system again. */
export function switchTheme(): void {
  const next = dark() === systemDark() ? (dark() ? "light" : "dark") : undefined;
  remember("theme", next);
  setChoice(next);
}

/** The value of a colour of the style sheet, for a canvas. Reactive. */
export function paint(name: string): string {
  dark();
  return getComputedStyle(document.documentElement).getPropertyValue(`--${name}`);
}
