// What people have said about incidents: the list, giving an answer, and undoing one.

import { getJson, request } from "./http";
import type { IncidentAnswers, NewAnswer, UndoAnswer } from "./types";

function post(route: "/api/answer" | "/api/answer/undo", body: object): Promise<unknown> {
  return request(route, {}, undefined, undefined, new Blob([JSON.stringify(body)], { type: "application/json" }));
}

export const answers = (signal: AbortSignal): Promise<IncidentAnswers> => getJson("/api/incidents/answers", {}, signal);
export const giveAnswer = (answer: NewAnswer): Promise<unknown> => post("/api/answer", answer);
export const undoAnswer = (undo: UndoAnswer): Promise<unknown> => post("/api/answer/undo", undo);
