// The login form: single sign-on, a token, or a name and a password; and the tenant.

import type { JSX } from "@solidjs/web";
import { createEffect, createSignal, onSettled, Show, untrack } from "solid-js";
import { amend, BASE, go, homeHref, MINUTE, param, path } from "../address";
import { challenge, setChallenge } from "../api/http";
import {
  account,
  isSignedIn,
  leaveForProvider,
  linkToReturnTo,
  offeredSchemes,
  returnFromProvider,
  sealedLogin,
  signIn,
  signOut,
} from "../api/login";
import { FILE_MIB_MAX, files } from "../file/Drop";
import { parkFiles } from "../file/parked";
import { readStorage, writeStorage } from "../storage";
import { useTitle } from "../ui/parts";
import { Waiting } from "../ui/states";
import { isForTerminal, TerminalCode } from "./TerminalCode";

/** The parameters of the provider, if it has sent the browser here. */
function callbackInAddress(): Record<string, string> | undefined {
  if (path() !== "login" || !(param("code") ?? param("error"))) return undefined;

  return { state: "", ...Object.fromEntries(new URLSearchParams(location.search)) };
}

/** A server that refuses each new token must not send the browser in circles. */
function mayLeaveUnasked(): boolean {
  if (Date.now() - Number(readStorage("leftUnasked", "sessionStorage")) < MINUTE) return false;
  writeStorage("leftUnasked", `${Date.now()}`, "sessionStorage");
  return true;
}

function basic(name: string, password: string): string {
  return `Basic ${btoa(String.fromCharCode(...new TextEncoder().encode(`${name}:${password}`)))}`;
}

export function Login(): JSX.Element {
  const callback = untrack(callbackInAddress);
  // The parameters of the provider do not stay in the history.
  onSettled(() => callback && amend(Object.fromEntries(Object.keys(callback).map((name) => [name, undefined]))));
  return callback && isForTerminal(callback) ? <TerminalCode callback={callback} /> : <Form callback={callback} />;
}

/** Why a sign-in has failed. After an empty line, the server lists the person's claims. */
function Refusal(props: { outcome: string; message: string }): JSX.Element {
  const parts = (): string[] => props.message.split("\n\n");
  return (
    <>
      <p class="error" role="alert">
        {props.outcome}: {parts()[0]}.
      </p>
      <Show when={parts()[1]}>
        <pre>{parts().slice(1).join("\n")}</pre>
      </Show>
    </>
  );
}

function Form({ callback }: { callback?: Record<string, string> }): JSX.Element {
  useTitle(() => "Sign in");
  const [offered, setOffered] = createSignal<string[]>();

  const schemes = (): string[] => challenge()?.schemes ?? offered() ?? ["Basic", "Bearer"];
  const onlyTenant = (): boolean => schemes().length === 0;
  const [wrong, setWrong] = createSignal(
    untrack(() => (isSignedIn() && !onlyTenant() ? challenge()?.message : undefined)),
  );
  const [tenant, setTenant] = createSignal(untrack(() => param("tenant")) ?? "");
  const [isReturning, setReturning] = createSignal(callback !== undefined);
  const hasProvider = (): boolean => schemes().includes("OIDC") || callback !== undefined;
  const isAccountValid = (): boolean => account() !== undefined && !callback && (!challenge() || onlyTenant());

  const fail = (error: Error): void => {
    setReturning(false);
    setWrong(error.message.replace(/\.$/, ""));
  };
  // The Account page shows the tenant of the present login, which the next one has not asked for.
  let isTenantInherited = untrack(() => path() === "login" && isSignedIn());
  const nextTenant = (): string => (isTenantInherited ? "" : tenant().trim());

  const park = (): Promise<void> => parkFiles(files().filter((file) => file.size <= FILE_MIB_MAX * 2 ** 20));
  const useProvider = (): void => {
    const link = new URL(path() === "login" ? linkToReturnTo() : location.href);
    if (nextTenant()) link.searchParams.set("tenant", nextTenant());
    park()
      .then(() => leaveForProvider(link.href))
      .catch(fail);
  };

  onSettled(() => {
    if (!challenge()) offeredSchemes().then(setOffered);

    // If only the token has expired, the provider mostly still knows the person.
    if (callback) returnFromProvider(callback).catch(fail);
    else if (account() && hasProvider() && path() !== "login" && mayLeaveUnasked()) useProvider();
  });

  // Another tab may have signed in again.
  createEffect(
    sealedLogin,
    () => {
      if (untrack(account)) setChallenge(undefined);
    },
    { defer: true },
  );

  const leave = (tenant: string): void => {
    if (path() === "login") go(homeHref(tenant));
    else amend({ tenant });
    setChallenge(undefined);
  };
  const useSecret = async (secret: string): Promise<void> => {
    const link = new URL(path() === "login" ? BASE : location.href);
    if (nextTenant()) link.searchParams.set("tenant", nextTenant());
    else link.searchParams.delete("tenant");

    await park();
    if (!(await signIn(secret, link.href))) leave(nextTenant());
  };
  const end = (): void => {
    signOut().catch(fail);
  };
  const submit = (event: SubmitEvent): void => {
    event.preventDefault();
    const form = new FormData(event.target as HTMLFormElement);
    const field = (name: string): string => String(form.get(name) ?? "").trim();
    const token = field("token").replace(/^Bearer\s+/i, "");
    if (/[^!-~]/.test(token)) return void setWrong("a token has no spaces and no letters with accents");
    if (!token && !field("name") && !field("tenant") && !isAccountValid()) return void setWrong("nothing was entered");
    const password = field("name") ? basic(field("name"), field("password")) : undefined;
    const secret = token ? `Bearer ${token}` : password;
    if (secret) useSecret(secret).catch(fail);
    else leave(field("tenant"));
  };
  return (
    <Show when={!isReturning()} fallback={<Waiting doing="Signing in" />}>
      <form class="login" onSubmit={submit}>
        <h1>{onlyTenant() ? "Choose a tenant" : isAccountValid() ? "Account" : "Sign in"}</h1>
        <Show when={isAccountValid()}>
          <p>
            You are signed in as <bdi>{account()}</bdi>.
            {onlyTenant() ? "" : " You can switch to another login or tenant."}
          </p>
        </Show>
        <Show when={wrong()}>
          {(message) => <Refusal outcome={isAccountValid() ? "Not switched" : "Not signed in"} message={message()} />}
        </Show>
        <Show when={hasProvider() && !isAccountValid()}>
          <button type="button" class="button main" onClick={useProvider}>
            Use single sign-on
          </button>
          <p class="soft or">or</p>
        </Show>
        <Show when={schemes().includes("Basic")}>
          <label>
            Name <input class="field" name="name" autocomplete="username" />
          </label>
          <label>
            Password <input class="field" name="password" type="password" autocomplete="current-password" />
          </label>
        </Show>
        <Show when={schemes().includes("Bearer")}>
          <label>
            {schemes().includes("Basic") ? "Or a token" : "Token"}
            <input class="field" name="token" type="password" autocomplete="off" />
          </label>
        </Show>
        <label>
          {onlyTenant() ? "Tenant" : "Tenant, if you have several"}
          <input
            class="field"
            name="tenant"
            value={tenant()}
            autocomplete="off"
            onInput={(event) => {
              isTenantInherited = false;
              setTenant(event.target.value);
            }}
            required={onlyTenant()}
          />
        </label>
        <div>
          <button type="submit" class={["button", { main: !hasProvider() || isAccountValid() }]}>
            Continue
          </button>
          <Show when={isSignedIn()}>
            <button type="button" class="link" onClick={end}>
              Sign out
            </button>
          </Show>
        </div>
        <p class="soft">
          {onlyTenant()
            ? "This server keeps the traces of several tenants apart."
            : "This browser stays signed in for 30 days, or until you sign out."}
        </p>
      </form>
    </Show>
  );
}
