// Where the view is scrolled to. Another view begins at its top. For another range, the view may shrink while it waits,
// so it returns to its position as the answers come, unless the user has done something meanwhile.

import { createEffect, on } from "solid-js";
import { chosenRange } from "../address";
import { progress } from "../load";

const USER_EVENTS = ["wheel", "pointerdown", "keydown"];

/** `place` changes when the view begins again. */
export function followScrolling(view: () => HTMLElement | undefined, place: () => string): void {
  let position: number | undefined;
  const forget = (): void => {
    position = undefined;
  };

  const remember = (): void => {
    position ??= view()?.scrollTop;
  };
  createEffect(on(chosenRange, remember, { defer: true }));

  const begin = (): void => {
    forget();
    view()?.scrollTo(0, 0);
  };
  createEffect(on(place, begin));

  const restore = (done: number | undefined): void => {
    if (position !== undefined) view()?.scrollTo({ top: position });
    if (done === undefined) forget();
  };
  createEffect(on(progress, restore));

  for (const event of USER_EVENTS) addEventListener(event, forget, { capture: true, passive: true });
}
