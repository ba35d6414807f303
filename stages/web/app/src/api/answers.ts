// What people have said about incidents: the list, giving an answer, and undoing one.

import { getJson, postJson } from "./http";
import type { IncidentAnswers, NewAnswer, UndoAnswer } from "./types";

export const answers = (signal: AbortSignal): Promise<IncidentAnswers> => getJson("/api/incidents/answers", {}, signal);
export const giveAnswer = (answer: NewAnswer): Promise<unknown> => postJson("/api/answer", answer);
export const undoAnswer = (undo: UndoAnswer): Promise<unknown> => postJson("/api/answer/undo", undo);
