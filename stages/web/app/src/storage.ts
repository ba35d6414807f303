// What the browser remembers. Where it is told to remember nothing, the page works all the same.

type Kind = "localStorage" | "sessionStorage";

export function recall(key: string, kind: Kind = "localStorage"): string | undefined {
  try {
    return window[kind].getItem(`vivace.${key}`) ?? undefined;
  } catch {
    return undefined;
  }
}

/** Without a value, forgets it. */
export function remember(key: string, value: string | undefined, kind: Kind = "localStorage"): void {
  try {
    if (value === undefined) window[kind].removeItem(`vivace.${key}`);
    else window[kind].setItem(`vivace.${key}`, value);
  } catch (error) {
    console.warn(`The browser does not remember ${key}`, error);
  }
}
