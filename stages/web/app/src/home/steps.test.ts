import { expect, test } from "vitest";
import { wholeSteps } from "./steps";

test("a steady rate is drawn level, wherever the range cuts the steps", () => {
  const level = Array<number>(30).fill(30);
  expect(wholeSteps(level, { from: 0, to: 900_000 })).toEqual(level);
  expect(wholeSteps([20, ...level.slice(1), 10], { from: 10_000, to: 910_000 })).toEqual(level);
});
