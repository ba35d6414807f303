// Whom the subjects of an incident's headline mean: it begins with a service that suffers, and may end with the culprit.

import type { Change } from "../api/types";

/** A service, or a dependency with its system. */
export type Subject = { service: string; namespace?: string } | { dependency: string; system?: string };

/** A subject is the name of a culprit, or begins with that of a service, as `shop/api GET /cart` does. */
export function subjectOf(text: string, change: Change): Subject {
  const culprit = change.culprits.find(({ name }) => name === text);
  const dependency = culprit?.dependency ?? (text === change.dependency ? text : undefined);
  if (dependency) {
    const system = dependency === change.dependency ? change.dependencySystem : undefined;
    return { dependency, system: system ?? undefined };
  }
  if (culprit?.service) return { service: culprit.service, namespace: culprit.namespace };

  const own = change.namespace ? `${change.namespace}/${change.service}` : change.service;
  const [name] = [own, ...(change.affectedNamesakes ?? []), ...change.affected]
    .filter((name) => `${text} `.startsWith(`${name} `))
    .sort((a, b) => b.length - a.length);
  if (name === undefined || name === own) return { service: change.service, namespace: change.namespace };
  if (!change.affectedNamesakes?.includes(name)) return { service: name };

  const slash = name.indexOf("/");
  return { service: name.slice(slash + 1), namespace: name.slice(0, slash) };
}
