// Keeps the open trace files in IndexedDB while the tab signs in, and no longer.

import { MINUTE } from "../address";
import { readStorage, writeStorage } from "../storage";

const DATABASE = "vivace.parked";
const STORE = "files";
/** The files of a tab that has not come back in this time are removed when the next files are parked. */
const AGE_MAX = 60 * MINUTE;

/** Runs one transaction, and returns the result of the request that `act` returns. */
function transact<T>(act: (store: IDBObjectStore) => IDBRequest<T>): Promise<T> {
  return new Promise((resolve, reject) => {
    const opening = indexedDB.open(DATABASE);
    opening.onupgradeneeded = () => opening.result.createObjectStore(STORE);
    opening.onerror = () => reject(opening.error);
    opening.onsuccess = () => {
      const transaction = opening.result.transaction(STORE, "readwrite");
      const request = act(transaction.objectStore(STORE));
      transaction.oncomplete = () => resolve(request.result);
      transaction.onabort = () => reject(transaction.error);
      opening.result.close();
    };
  });
}

/** Signing in and out go on where the browser has disabled IndexedDB, or has no room. */
function warn(error: unknown): undefined {
  console.warn("The browser does not keep the trace file", error);
}

export async function parkFiles(files: File[]): Promise<void> {
  if (files.length === 0) return;

  const now = Date.now();
  writeStorage("parked", `${now}`, "sessionStorage");
  await transact((store) => {
    store.delete(IDBKeyRange.upperBound(now - AGE_MAX));
    return store.put(files, now);
  }).catch(warn);
}

/** The files that this tab has parked. They leave the database. */
export async function unparkFiles(): Promise<File[] | undefined> {
  const key = Number(readStorage("parked", "sessionStorage"));
  if (!key) return undefined;

  writeStorage("parked", undefined, "sessionStorage");
  return transact<File[] | undefined>((store) => {
    const request = store.get(key);
    store.delete(key);
    return request;
  }).catch(warn);
}

export async function dropParkedFiles(): Promise<void> {
  await transact((store) => store.clear()).catch(warn);
}
