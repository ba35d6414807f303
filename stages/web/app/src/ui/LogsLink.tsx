// The link to the logs of a span or a service, if the operator has set a template.

import { createSignal, type JSX, Show } from "solid-js";
import { getJson } from "../api/http";
import { type Logged, logsUrl } from "../logs";

const [template, setTemplate] = createSignal<string | null>();
let isAsked = false;

function fetchTemplate(): void {
  isAsked = true;
  getJson("/api/status/page", {}).then(
    (page) => setTemplate(page.logsUrl),
    (error: unknown) => {
      isAsked = false;
      console.warn("There are no links to logs", error);
    },
  );
}

export function LogsLink(props: Logged): JSX.Element {
  if (!isAsked) fetchTemplate();
  return (
    <Show when={(props.traceId || template()?.includes("{service}")) && template()}>
      {(template) => (
        <a class="button small logs" href={logsUrl(template(), props)} target="_blank" rel="noreferrer">
          Logs
        </a>
      )}
    </Show>
  );
}
