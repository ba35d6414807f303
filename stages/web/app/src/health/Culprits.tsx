// What to look at: the culprits of a change or an explanation, each with the link to its page.

import { Index, type JSX } from "solid-js";
import { href } from "../address";
import type { Change } from "../api/types";
import { beyondScope } from "../scope";

function pageOf({ dependency, service, namespace, caller }: Change["culprits"][number]): string | undefined {
  if (dependency) return href("dependency", { ...beyondScope(), name: dependency });
  if (caller) return href("service", { ...beyondScope(), name: caller });
  return service && href("service", { ...beyondScope(), name: service, namespace });
}

export function Culprits(props: Pick<Change, "culprits">): JSX.Element {
  return (
    <>
      Look at{" "}
      <Index each={props.culprits}>
        {(culprit, position) => (
          <>
            {position > 0 && " or "}
            <a class="link culprit" href={pageOf(culprit())}>
              <bdi>{culprit().name}</bdi>
            </a>
          </>
        )}
      </Index>
      .{" "}
    </>
  );
}
