// What the ranking puts first, and what it leaves out.

import { expect, test } from "vitest";
import type { Instant } from "../api/summaries";
import type { AnyValue } from "../api/values";
import { rank } from "./ranking";

type Series = Instant["series"];
/** A value, with its spans in the selection and in the baseline. */
type Row = [string | AnyValue, number, number];

/** The series of an attribute. `unlisted` spans on each side have other values. */
function counts(key: string, rows: Row[], unlisted = 0): Series {
  const one = (type: string, value: AnyValue, spans: number): Series =>
    spans
      ? [
          {
            labels: [
              { key: "__meta_type", value: { stringValue: type } },
              { key, value },
            ],
            value: spans,
          },
        ]
      : [];
  return (
    [
      ["selection", 1],
      ["baseline", 2],
    ] as const
  ).flatMap(([type, at]) => [
    ...rows.flatMap((row) => one(type, typeof row[0] === "string" ? { stringValue: row[0] } : row[0], row[at])),
    ...one(
      `${type}_total`,
      {},
      rows.reduce((sum, row) => sum + row[at], unlisted),
    ),
  ]);
}

const NAMES = counts("name", [["GET /", 100, 1000]]);
const order = (series: Series, condition = "status = error"): string[] =>
  rank(series, condition).differences.map(({ attribute }) => attribute);

test("shares count, not numbers of spans, and what the selection has counts more than what it lacks", () => {
  const series = [
    ...NAMES,
    ...counts("span.frequent", [["a", 90, 900]]),
    ...counts("span.lacking", [["a", 0, 700]]),
    ...counts("span.slight", [["a", 30, 100]]),
    ...counts("kind", [["server", 90, 300]]),
    ...counts("span.cause", [["a", 60, 10]]),
  ];
  expect(order(series)).toEqual(["span.cause", "span.lacking", "kind", "span.slight"]);
  expect(rank(series, "true")).toMatchObject({ selected: 100, others: 1000 });
});

test("what restates the selection is left out", () => {
  const series = [
    ...NAMES,
    ...counts("status", [
      ["error", 100, 0],
      ["unset", 0, 1000],
    ]),
    ...counts("statusMessage", [
      ["", 20, 1000],
      ["timeout", 80, 0],
    ]),
    ...counts("span.code", [[{ intValue: "500" }, 70, 0]]),
  ];
  const { differences } = rank(series, "span:status = error");
  expect(differences.map(({ values }) => values.map(({ literal }) => literal))).toEqual([['"timeout"'], ["500"]]);
  expect(order(series, '.code >= 500 || name = "status"')).toEqual(["status", "statusMessage"]);
  expect(rank(series, "true").differences[0]).toMatchObject({ values: [{ literal: "error" }, {}], everywhere: true });
});

test("ids and chance are left out, but not an id that many selected spans share", () => {
  const few = [
    ...counts("name", [["GET /", 4, 1000]]),
    ...counts(
      "span.id",
      [
        ["a", 1, 0],
        ["b", 1, 2],
      ],
      2,
    ),
  ];
  expect(order([...few, ...counts("span.zone", [["a", 3, 500]])])).toEqual([]);
  expect(order([...few, ...counts("span.user", [["a", 4, 3]], 900)])).toEqual(["span.user"]);
  const single = [...counts("name", [["GET /", 1, 1000]]), ...counts("span.error", [["lock", 1, 0]])];
  expect(order([...single, ...counts("span.id", [["a", 1, 0]], 500)])).toEqual(["span.error"]);
});

test("attributes with the same counts stand below the best known", () => {
  const names = ["resource.k8s.deployment.name", "resource.process.pid", "resource.service.name"];
  const { differences } = rank([...NAMES, ...names.flatMap((name) => counts(name, [["a", 80, 50]]))], "true");
  expect(differences).toMatchObject([
    { attribute: names[2], alike: [{ attribute: names[0] }, { attribute: names[1] }] },
  ]);
});

test("dropped values are noted, and an empty side has no differences", () => {
  const cut = counts("span.url", [["a", 50, 5]]);
  cut.at(-1)?.labels.push({ key: "__meta_error", value: { stringValue: "__too_many_values__" } });
  expect(rank([...NAMES, ...cut], "true").differences).toMatchObject([{ cut: true, everywhere: false }]);
  expect(rank(counts("name", [["a", 0, 7]]), "true")).toEqual({ selected: 0, others: 7, differences: [] });
});
