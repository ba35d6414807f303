// Requests to the API: their URL, who sends them, and their errors.

import { createSignal } from "solid-js";
import { BASE, param, type Range } from "../address";
import { readStorage, writeStorage } from "../storage";
import type { Routes } from "./types";

/** A path of the OpenAPI document. */
export type Route = keyof Routes;
/** Those of its path and of its query. */
export type Params<R extends Route> = Routes[R]["parameters"];
export type Json<R extends Route> = Routes[R]["response"];

/** An answer other than 200; status 0 if there was none. docs/reference/api.md lists the codes; proxies send none. */
export class ApiError extends Error {
  constructor(
    readonly status: number,
    message: string,
    readonly code?: string,
  ) {
    super(message);
  }
}

export function hasCode(error: Error | undefined, code: "invalid_query" | "range_too_long"): boolean {
  return error instanceof ApiError && error.code === code;
}

/** A proxy that gives up sends this status, too. */
export function isTimeout(error: Error | undefined): boolean {
  return error instanceof ApiError && error.status === 504;
}

/** Whether a request was refused for its size or its time range. */
export function isTooLarge(error: Error | undefined): boolean {
  return (error instanceof ApiError && error.status === 422) || hasCode(error, "range_too_long");
}

/** What the server asks for before it answers. */
export interface Challenge {
  /** `Bearer`, `Basic`; none if only the tenant is missing. */
  schemes: string[];
  message: string;
}

const [authorization, setAuthorization] = createSignal(readStorage("authorization", "sessionStorage"));
export const [challenge, setChallenge] = createSignal<Challenge>();
export const isSignedIn = (): boolean => authorization() !== undefined;

/** Keeps credentials until the tab is closed; without a value, forgets them. */
export function signIn(value: string | undefined): void {
  writeStorage("authorization", value, "sessionStorage");
  setAuthorization(value);
}

/** `start` and `end` of the API, in nanoseconds. */
export function during(range: Range): { start: string; end: string } {
  return { start: `${Math.floor(range.from)}000000`, end: `${Math.ceil(range.to)}000000` };
}

function apiUrl(route: Route, params: object): string {
  const query = new Map(Object.entries(params));
  const path = route.replace(/\{(\w+)\}/g, (_, name) => {
    const segment = encodeURIComponent(query.get(name));
    query.delete(name);
    return segment;
  });

  // The path is relative, so that it works below any prefix.
  const url = new URL(`.${path}`, BASE);
  for (const [name, value] of query) {
    for (const item of [value ?? []].flat()) url.searchParams.append(name, String(item));
  }
  return url.href;
}

export function apiHeaders(): Record<string, string> {
  const [secret, tenant] = [authorization(), param("tenant")];
  return {
    // Keeps the browser from asking for a password itself.
    "X-Requested-With": "vivace",
    ...(secret ? { Authorization: secret } : {}),
    ...(tenant ? { "X-Scope-OrgID": encodeURI(tenant).replaceAll("%7C", "|") } : {}),
  };
}

/** A successful response. Throws an `ApiError`. */
export async function request<R extends Route>(
  route: R,
  params: Params<R>,
  signal?: AbortSignal,
  accept?: string,
  body?: Blob,
): Promise<Response> {
  const headers = { ...apiHeaders(), Accept: accept ?? "application/json" };
  const method = body ? "POST" : "GET";
  const response = await fetch(apiUrl(route, params), { method, headers, signal, body }).catch((error: unknown) => {
    throw signal?.aborted ? error : new ApiError(0, "The server does not answer");
  });
  if (response.ok) return response;
  // A proxy answers with a page of its own.
  const isPage = response.headers.get("Content-Type")?.includes("html");
  const message = (isPage ? "" : (await response.text()).trim()) || `The server answers with ${response.status}`;
  if (response.status === 401) {
    setChallenge({ schemes: response.headers.get("X-Vivace-Schemes")?.split(", ") ?? [], message });
  }
  throw new ApiError(response.status, message, response.headers.get("X-Vivace-Error-Code") ?? undefined);
}

export async function getJson<R extends Route>(route: R, params: Params<R>, signal?: AbortSignal): Promise<Json<R>> {
  return (await request(route, params, signal)).json();
}
