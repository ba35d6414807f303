// Chooses the time range.

import { createSignal, For, type JSX, Show } from "solid-js";
import { last, MINUTE, range, setRange } from "../address";
import { lasting, period, utc } from "../format";

const MINUTES = [5, 15, 60, 3 * 60, 12 * 60, 24 * 60, 7 * 24 * 60];

/** As an input of the type `datetime-local` wants it. */
function local(millis: number): string {
  return new Date(millis - new Date(millis).getTimezoneOffset() * MINUTE).toISOString().slice(0, 19);
}

export function RangePicker(): JSX.Element {
  let panel: HTMLDivElement | undefined;
  const [wrong, setWrong] = createSignal(false);
  const choose = (to: Parameters<typeof setRange>[0]): void => {
    setRange(to);
    panel?.hidePopover();
  };
  const submit = (event: SubmitEvent): void => {
    event.preventDefault();
    const form = new FormData(event.target as HTMLFormElement);
    const [from = 0, to = 0] = ["from", "to"].map((name) => new Date(String(form.get(name))).getTime());
    if (!setWrong(!(from < to))) choose({ from, to });
  };
  const limits = { step: 1, required: true, min: "1971-01-01T00:00", max: "2100-01-01T00:00" };
  return (
    <>
      <button
        type="button"
        class="button range"
        popovertarget="ranges"
        title={`${utc(range().from)} to ${utc(range().to)}`}
      >
        {last() ? `Last ${lasting(last() ?? 0)}` : period(range())}
      </button>
      <div id="ranges" popover ref={panel}>
        <div>
          <For each={MINUTES}>
            {(minutes) => (
              <button type="button" aria-pressed={last() === minutes * MINUTE} onClick={() => choose(minutes * MINUTE)}>
                Last {lasting(minutes * MINUTE)}
              </button>
            )}
          </For>
        </div>
        <form onSubmit={submit}>
          <label>
            From <input class="field" type="datetime-local" name="from" value={local(range().from)} {...limits} />
          </label>
          <label>
            To <input class="field" type="datetime-local" name="to" value={local(range().to)} {...limits} />
          </label>
          <Show when={wrong()}>
            <p class="error" role="alert">
              The end must be after the start.
            </p>
          </Show>
          <button type="submit" class="button">
            Show this time
          </button>
        </form>
      </div>
    </>
  );
}
