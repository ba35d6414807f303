// Starts the page, and chooses the view for the URL.

import { type JSX, render } from "@solidjs/web";
import {
  type Component,
  createEffect,
  createMemo,
  createSignal,
  Errored,
  Loading,
  onSettled,
  Show,
  type Signal,
  untrack,
} from "solid-js";
import "./style.css";
import "./shell/shell.css";
import { back, followLinks, href, hrefWith, param, params, path, redirect } from "./address";
import { isServerAway } from "./api/connection";
import { challenge } from "./api/http";
import { followLogin } from "./api/login";
import { asError } from "./boundary";
import { RefusedWords } from "./box/SearchBox";
import { Drop, FILE_PATH } from "./file/Drop";
import Home from "./home/Home";
import { moveAmongRows, onKeys } from "./keys";
import { lazyComponent } from "./lazy";
import { scopeKey } from "./scope";
import { Footer } from "./shell/Footer";
import { followOpenedRows } from "./shell/focus";
import { Header } from "./shell/Header";
import { Login } from "./shell/Login";
import { followScrolling, ListLengths } from "./shell/scrolling";
import { fetchEarly } from "./trace/fetchTrace";
import { Empty, Failure, Waiting } from "./ui/states";

const VIEWS: Record<string, Component> = {
  "": Home,
  incident: lazyComponent(() => import("./incident/Incident")),
  service: lazyComponent(() => import("./service/ServicePage")),
  dependency: lazyComponent(() => import("./dependency/DependencyPage")),
  explain: lazyComponent(() => import("./explain/Explain")),
  search: lazyComponent(() => import("./search/Search")),
  trace: lazyComponent(() => {
    fetchEarly();
    return import("./trace/Trace");
  }),
  [FILE_PATH]: lazyComponent(() => import("./file/TraceFile")),
  compare: Compare,
  checkup: lazyComponent(() => import("./checkup/Checkup")),
  services: lazyComponent(() => import("./services/Services")),
  saved: lazyComponent(() => import("./saved/Saved")),
  status: lazyComponent(() => import("./status/Status")),
};

/** The short address of the attributes of an explanation. */
function Compare(): JSX.Element {
  onSettled(() => redirect(href("explain", { by: "auto", ...Object.fromEntries(params()), view: "attributes" })));
  return null;
}

function Unknown(): JSX.Element {
  return (
    <Empty title="There is no such view">
      <a class="link" href={href("")}>
        Go to the start
      </a>
    </Empty>
  );
}

/** Stands in for a view that has thrown, as it does at an answer of an unexpected shape. */
function Broken(props: { error: unknown; restart: () => void }): JSX.Element {
  // A new query or time range keeps the view, and its answer may be fine.
  const address = (): string => hrefWith({});
  createEffect(address, () => props.restart(), { defer: true });

  const error = (): Error => new Error(`This view cannot be shown: ${asError(props.error).message}`);
  return <Failure error={error()} retry={() => location.reload()} />;
}

const viewName = (): string => path().split("/")[0] ?? "";

/** The view of the URL. The page makes a new one for another path. */
function View(): JSX.Element {
  const Content = untrack(() => VIEWS[path()] ?? VIEWS[viewName()] ?? Unknown);
  const lengths = new Map<string, Signal<number>>();

  // The boundary's own `reset` would keep the view, with the answer that broke it.
  const [attempt, setAttempt] = createSignal(1);
  const restart = (): void => {
    setAttempt((count) => count + 1);
  };

  return (
    <ListLengths value={lengths}>
      <Show when={attempt()} keyed>
        {(_) => (
          // Also catches a view that cannot be fetched, because the server has a newer version of the page.
          <Errored fallback={(error) => <Broken error={error()} restart={restart} />}>
            <Loading fallback={<Waiting doing={isServerAway() ? "Waiting for the server" : "Opening"} />}>
              <Content />
            </Loading>
          </Errored>
        )}
      </Show>
    </ListLengths>
  );
}

function Page(): JSX.Element {
  let main: HTMLElement | undefined;
  const name = createMemo(viewName);
  // A view begins again for another trace, service, dependency, scope or tenant.
  const place = createMemo(() => JSON.stringify([path(), ...["name", "system", "type"].map(param), scopeKey()]));
  followScrolling(() => main, place);
  followOpenedRows();
  onKeys({ j: () => moveAmongRows(1), k: () => moveAmongRows(-1), Escape: () => path() !== "" && back() });
  return (
    <>
      <Header view={name()}>
        <RefusedWords />
      </Header>
      <main ref={main} tabindex="0">
        <Show when={!challenge() && name() !== "login" && place()} keyed fallback={<Login />}>
          {(_) => <View />}
        </Show>
      </main>
      <Footer />
      <Drop />
    </>
  );
}

addEventListener("click", followLinks);
followLogin();
render(Page, document.body);
