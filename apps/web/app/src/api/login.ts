// The login of this browser, which all its tabs share. The server seals it with a key that only a cookie has.
// Owns: signing in and out, renewing, and the link to return to, which never leaves the tab.
// Guarantee: another login begins with a new document and a cleared storage, in all tabs.

import { createSignal, untrack } from "solid-js";
import { BASE } from "../address";
import { dropParkedFiles } from "../file/parked";
import { closeStorage, readStorage, writeStorage } from "../storage";
import { fetchWithDeadline } from "./connection";
import { ApiError, errorOf, FROM_PAGE } from "./errors";

interface Login {
  login: string;
  /** These two come from an identity provider. */
  account?: string;
  renewal?: string | null;
}

/** A sign-in for which this tab has gone to the provider. */
interface Departure {
  attempt: string;
  link: string;
}

/** Several servers may share an origin, each below its prefix. */
const KEY = `login:${BASE.pathname}`;
/** The time of the last sign-out. It also reaches the tabs whose credentials only a proxy checks. */
const SIGN_OUT_KEY = `signOut:${BASE.pathname}`;

function stored<T>(...place: Parameters<typeof readStorage>): T | undefined {
  const text = readStorage(...place);
  return text ? JSON.parse(text) : undefined;
}

const [login, setLogin] = createSignal(stored<Login>(KEY));
/** Credentials that a proxy checks cannot be sealed, so they last only for this tab. */
const [plain, setPlain] = createSignal(readStorage("authorization", "sessionStorage"));

export const sealedLogin = (): string | undefined => login()?.login;
export const isSignedIn = (): boolean => (sealedLogin() ?? plain()) !== undefined;
export const account = (): string | undefined => login()?.account;

const lastSignOut = readStorage(SIGN_OUT_KEY);
/** Whether this document may have the data of a login. */
let hasHadLogin = untrack(isSignedIn);

function proxyHeaders(): Record<string, string> {
  const authorization = plain();
  return authorization ? { Authorization: authorization } : {};
}

/** The login has its own header, so that the browser can still send its password to a proxy in `Authorization`. */
export function loginHeaders(): Record<string, string> {
  const sealed = sealedLogin();
  return { ...proxyHeaders(), ...(sealed ? { "X-Vivace-Login": sealed } : {}) };
}

function keep(next: Login | undefined): void {
  writeStorage(KEY, next && JSON.stringify(next));
  setLogin(next);
}

function keepForProxy(authorization: string | undefined): void {
  writeStorage("authorization", authorization, "sessionStorage");
  setPlain(authorization);
}

/** Opens a link without anything of the previous login. A new document has no cache, request or state of the old. */
function restart(link: string): void {
  closeStorage();
  location.replace(link);
  // A long address is in the fragment, and the way to a fragment of this page loads nothing.
  if (location.hash && location.href === link) location.reload();
}

/** Unless another tab has only renewed the login, what this one shows is no longer its user's. Nor is its URL. */
function follow(): void {
  const next = stored<Login>(KEY);
  const link = isSignedIn() ? BASE.href : location.href;

  if (readStorage(SIGN_OUT_KEY) !== lastSignOut) {
    keepForProxy(undefined);
    restart(link);
  } else if (next?.account && next.account === account()) setLogin(next);
  else if (next?.login !== sealedLogin()) restart(link);
}

/** Follows the other tabs, also after the back button has woken this one. */
export function followLogin(): void {
  addEventListener("storage", follow);
  addEventListener("pageshow", ({ persisted }) => persisted && follow());
}

async function take<T>(step: string, fields: object = {}): Promise<T> {
  const headers = { ...FROM_PAGE, ...proxyHeaders(), "Content-Type": "application/json" };
  const body = JSON.stringify({ step, ...fields });
  const response = await fetchWithDeadline(new URL("api/login", BASE), { method: "POST", headers, body });
  if (!response.ok) throw await errorOf(response);
  return response.json();
}

/** The ways to sign in, which the server names when it refuses a request. If it is down, signing in will say so. */
export async function offeredSchemes(): Promise<string[] | undefined> {
  const url = new URL("api/status/buildinfo", BASE);
  const response = await fetchWithDeadline(url, { headers: FROM_PAGE }).catch(() => undefined);
  return response?.headers.get("X-Vivace-Schemes")?.split(", ");
}

/** Signs in with a secret, and loads `link`. Returns false if the login would not outlast that, and the page stays. */
export async function signIn(authorization: string, link: string): Promise<boolean> {
  const next = await take<Login>("secret", { authorization }).catch((error: unknown) => {
    const isUpToProxy = error instanceof ApiError && (error.status === 404 || (error.status === 401 && !error.code));
    if (!isUpToProxy) throw error;
    return undefined;
  });
  if (hasHadLogin) await dropParkedFiles();

  // The signals stay as they are, or the views would start with the caches of this page.
  writeStorage(KEY, next && JSON.stringify(next));
  if (!next) writeStorage("authorization", authorization, "sessionStorage");

  const isStored = (readStorage(KEY) ?? readStorage("authorization", "sessionStorage")) !== undefined;
  if (isStored || hasHadLogin) {
    restart(link);
    return true;
  }

  hasHadLogin = true;
  if (next) setLogin(next);
  else setPlain(authorization);
  return false;
}

export async function signOut(): Promise<void> {
  // The provider still knows the person, and would let the next one at this browser in as them.
  if (account()) writeStorage("asksAgain", "true");

  const hasCookie = login() !== undefined;
  writeStorage(SIGN_OUT_KEY, `${Date.now()}`);
  keep(undefined);
  closeStorage();
  try {
    await Promise.all([hasCookie && take("end"), dropParkedFiles()]);
  } finally {
    keepForProxy(undefined);
  }
  restart(BASE.href);
}

/** Goes to the identity provider, which sends the browser back to `/login`. */
export async function leaveForProvider(link: string): Promise<void> {
  const fields = {
    redirectUri: new URL("login", BASE),
    asksAgain: readStorage("asksAgain") !== undefined,
    account: account(),
  };
  const { url, attempt } = await take<{ url: string; attempt: string }>("begin", fields);
  writeStorage("departure", JSON.stringify({ attempt, link }), "sessionStorage");
  location.assign(url);
}

/** The link that was open when this tab left for the provider. */
export function linkToReturnTo(): string {
  const link = stored<Departure>("departure", "sessionStorage")?.link;
  return link?.startsWith(BASE.href) ? link : BASE.href;
}

/** Takes the parameters with which the provider has sent the browser back, and opens the link. */
export async function returnFromProvider(callback: Record<string, string>): Promise<void> {
  const attempt = stored<Departure>("departure", "sessionStorage")?.attempt;
  if (!attempt) throw new Error("this sign-in did not begin in this tab");
  if (callback.error) throw new Error(`the provider says ${callback.error_description ?? callback.error}`);

  const next = await take<Login>("finish", { attempt, callback }).catch((error: unknown) => {
    if (error instanceof ApiError && error.status === 403) writeStorage("asksAgain", "true");
    throw error;
  });

  const link = linkToReturnTo();
  const isSamePerson = Boolean(next.account) && next.account === account();
  if (hasHadLogin && !isSamePerson) await dropParkedFiles();

  writeStorage(KEY, JSON.stringify(next));
  writeStorage("asksAgain", undefined);
  writeStorage("departure", undefined, "sessionStorage");
  if (isSamePerson) location.replace(link);
  else restart(link);
}

let renewing: Promise<void> | undefined;

/** Gets a new ID token after a request with `refused` has failed. Returns whether another try is worth it. */
export async function renew(refused: string | undefined): Promise<boolean> {
  const exchange = async (): Promise<void> => {
    const current = stored<Login>(KEY) ?? login();
    if (current?.login !== sealedLogin()) follow();
    if (!current?.renewal || current.login !== refused) return;

    const next = await take<Login>("renew", { renewal: current.renewal }).catch((error: ApiError) => {
      if (error.status !== 401 && error.status !== 403) throw error;
      return { ...current, renewal: null };
    });
    // The person may have signed out meanwhile.
    if (sealedLogin() === refused) keep({ ...next, account: next.account ?? current.account });
  };

  // A refresh token may work only once, so requests and tabs take turns. Only pages with TLS have locks.
  renewing ??= (navigator.locks?.request(KEY, exchange) ?? exchange()).finally(() => {
    renewing = undefined;
  });
  await renewing;
  return sealedLogin() !== refused;
}
