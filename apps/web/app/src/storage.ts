// Local and session storage. The page also works where the browser has disabled them.

type Kind = "localStorage" | "sessionStorage";

/** The keys that outlast a login: how the page looks, and the state of signing in. All others are the login's. */
const LASTING_KEYS = /^vivace\.(theme|zone|traceql|authorization|asksAgain|leftUnasked|parked|(login|signOut):.*)$/;

/** Set while the page still has the data of a login that has ended. */
let isClosed = false;

export function readStorage(key: string, kind: Kind = "localStorage"): string | undefined {
  try {
    return window[kind].getItem(`vivace.${key}`) ?? undefined;
  } catch {
    return undefined;
  }
}

/** Without a value, removes the key. */
export function writeStorage(key: string, value: string | undefined, kind: Kind = "localStorage"): void {
  if (isClosed && !LASTING_KEYS.test(`vivace.${key}`)) return;
  try {
    if (value === undefined) window[kind].removeItem(`vivace.${key}`);
    else window[kind].setItem(`vivace.${key}`, value);
  } catch (error) {
    console.warn(`The browser does not store ${key}`, error);
  }
}

/** Removes all that belongs to a login, and stores none of it again until the page is loaded again. */
export function closeStorage(): void {
  isClosed = true;
  try {
    for (const storage of [localStorage, sessionStorage]) {
      const ofLogin = Object.keys(storage).filter((key) => key.startsWith("vivace.") && !LASTING_KEYS.test(key));
      for (const key of ofLogin) storage.removeItem(key);
    }
  } catch (error) {
    console.warn("The browser has disabled its storage", error);
  }
}
