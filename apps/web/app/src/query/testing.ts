// For tests: the valid queries that the tests of the server's parser have.

import { readFileSync } from "node:fs";

/** The string literals of an item of a Rust file, from its name to the end of its first list. */
function literals(file: string, item: string): string[] {
  const path = `../../../../../pipeline/traceql/syntax/src/${file}`;
  const source = readFileSync(new URL(path, import.meta.url), "utf8");
  const list = new RegExp(String.raw`(?:fn|const) ${item}\b[^]*?(?:in|=)\s+\[([^]*?)\](?:;| \{)\n`).exec(source)?.[1];
  if (!list) throw new Error(`${file} has no list in ${item}`);
  return (list.match(/"(?:[^"\\]|\\.)*"/g) ?? []).map((literal) => JSON.parse(literal));
}

export function validQueries(): string[] {
  const clients = (item: string): string[] => literals("parse/client_tests.rs", item);
  const drilldown = clients("DRILLDOWN").flatMap((template) =>
    clients("SIGNALS").flatMap((signal) =>
      clients("FILTERS").map((filter) =>
        template.replaceAll("$P", signal).replaceAll("$F", filter).replaceAll("$K", ".foo"),
      ),
    ),
  );
  const structural = literals("parse/grammar_tests.rs", "structural_operators_are_all_there");
  return [
    ...drilldown,
    ...clients("DATA_SOURCE"),
    ...structural.flatMap((op) => (/^[&|]/.test(op) ? [op] : [op, `!${op}`, `&${op}`])).map((op) => `{.a}${op}{.b}`),
    ...literals("ast/intrinsic.rs", "TAG_NAMES").map((name) => `{ ${name} != nil }`),
    ...literals("parse/grammar_tests.rs", "operators_bind_as_the_language_says"),
    ...literals("parse/grammar_tests.rs", "pipelines_print_as_they_are_meant"),
    ...literals("validate/tests.rs", "what_only_spans_can_tell_is_not_refused"),
  ];
}
