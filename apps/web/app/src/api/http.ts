// Requests to the API: their URL, who sends them, and their errors.

import { createSignal } from "solid-js";
import { BASE, param, type Range, URL_QUERY_LENGTH_MAX } from "../address";
import { fetchWithDeadline } from "./connection";
import { ApiError, errorOf, FROM_PAGE } from "./errors";
import { loginHeaders, renew, sealedLogin } from "./login";
import type { Routes } from "./types";

export { ApiError };

/** A path of the OpenAPI document. */
export type Route = keyof Routes;
/** Those of its path and of its query. */
export type Params<R extends Route> = Routes[R]["parameters"];
export type Json<R extends Route> = Routes[R]["response"];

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
  /** `Bearer`, `Basic`, `OIDC`; none if only the tenant is missing. */
  schemes: string[];
  message: string;
}

export const [challenge, setChallenge] = createSignal<Challenge>();

/** `start` and `end` of the API, in nanoseconds. */
export function during(range: Range): { start: string; end: string } {
  return { start: `${Math.floor(range.from)}000000`, end: `${Math.ceil(range.to)}000000` };
}

function apiUrl(route: Route, params: object): URL {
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
  return url;
}

export function apiHeaders(): Record<string, string> {
  const tenant = param("tenant");
  return {
    ...FROM_PAGE,
    // The views show the warnings of an answer.
    "X-Vivace-Partial": "allow",
    ...loginHeaders(),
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
  const send = (): Promise<Response> => {
    const headers = { ...apiHeaders(), Accept: accept ?? "application/json" };
    const url = apiUrl(route, params);
    if (!body && url.search.length > URL_QUERY_LENGTH_MAX) {
      const form = new URLSearchParams(url.search);
      url.search = "";
      return fetchWithDeadline(url.href, { method: "POST", headers, signal, body: form });
    }
    return fetchWithDeadline(url.href, { method: body ? "POST" : "GET", headers, signal, body });
  };

  const used = sealedLogin();
  let response = await send();
  if (response.headers.has("X-Vivace-Schemes") && (await renew(used))) response = await send();
  if (response.ok) return response;

  const error = await errorOf(response);
  if (response.status === 401) {
    setChallenge({ schemes: response.headers.get("X-Vivace-Schemes")?.split(", ") ?? [], message: error.message });
  }
  throw error;
}

export async function postJson<T>(route: Route, body: object): Promise<T> {
  const json = new Blob([JSON.stringify(body)], { type: "application/json" });
  return (await request(route, {}, undefined, undefined, json)).json();
}

export async function getJson<R extends Route>(route: R, params: Params<R>, signal?: AbortSignal): Promise<Json<R>> {
  return (await request(route, params, signal)).json();
}
