// Hooks that poll the API while a component is mounted.

import { useEffect, useRef, useState } from "preact/hooks";
import { useHistoryState } from "../app/router";
import { ApiError, appEvents, messageOf, type Schemas } from "./client";

export interface Query<T> {
  /** The last successful response, retained when a later request fails. */
  data?: T;
  error?: string;
  retry: () => void;
}

const RETRY_MS = 3000;
const PAUSE_CHECK_MS = 500;

/**
 * Whether the same request may succeed later. A broker that is catching up may reject a valid session with 401. If
 * the session has expired, the login page replaces the view.
 */
function isTransient(error: unknown): boolean {
  return !(error instanceof ApiError) || [0, 401, 429].includes(error.status) || error.status >= 500;
}

/**
 * Calls `load` when `key` changes, after each change by the user, and every `everyMs`. Requests never overlap.
 * Polling pauses while the page is hidden, and while a dialog is open, because a refresh could close it.
 * `despite` keeps polling with an open dialog (`dialog`) or in both cases (`all`).
 */
export function useQuery<T>(
  load: () => Promise<T>,
  key: unknown,
  everyMs?: number,
  despite?: "dialog" | "all",
): Query<T> {
  const name = JSON.stringify(key);
  const [state, setState] = useState<{ name?: string; data?: T; error?: string }>({});
  const [turn, setTurn] = useState(0);
  const latest = useRef(load);
  latest.current = load;
  const retry = () => setTurn((turn) => turn + 1);
  useEffect(() => {
    const wanted = new AbortController();
    const { signal } = wanted;
    let timer: number | undefined;
    const later = () => {
      const isHeld = (document.hidden && despite !== "all") || (!despite && document.querySelector("dialog[open]"));
      if (isHeld) timer = window.setTimeout(later, PAUSE_CHECK_MS);
      else void run();
    };
    async function run() {
      let pause = everyMs;
      try {
        const data = await latest.current();
        if (!signal.aborted) setState({ name, data });
      } catch (error) {
        if (signal.aborted) return;
        setState((old) => ({ name, data: old.name === name ? old.data : undefined, error: messageOf(error) }));
        pause = isTransient(error) ? RETRY_MS : undefined;
      }
      if (pause && !signal.aborted) timer = window.setTimeout(later, pause);
    }
    void run();
    appEvents.addEventListener("changed", retry, { signal });
    return () => {
      wanted.abort();
      clearTimeout(timer);
    };
  }, [name, everyMs, turn]);
  return state.name === name ? { data: state.data, error: state.error, retry } : { retry };
}

export interface Pages<T> extends Query<T> {
  back?: () => void;
  forward?: () => void;
}

/** Cursor-based pagination. `next` returns the cursor of the next page, if there is one. */
export function usePages<T, C>(
  load: (after: C | undefined) => Promise<T>,
  next: (page: T) => C | null | undefined | false,
  key: unknown,
  everyMs?: number,
): Pages<T> {
  const name = JSON.stringify(key);
  const [trail, setTrail] = useHistoryState("pages", { name, cursors: [] as C[] });
  const cursors = trail.name === name ? trail.cursors : [];
  const query = useQuery(() => load(cursors.at(-1)), [name, cursors.at(-1)], everyMs);
  const cursor = query.data === undefined ? undefined : next(query.data);
  return {
    ...query,
    back: cursors.length > 0 ? () => setTrail({ name, cursors: cursors.slice(0, -1) }) : undefined,
    forward: cursor == null || cursor === false ? undefined : () => setTrail({ name, cursors: [...cursors, cursor] }),
  };
}

/** Generates a live view ID. `crypto.randomUUID` is unavailable over plain HTTP. */
export function viewId(): string {
  return crypto.getRandomValues(new Uint32Array(3)).join("-");
}

interface LivePage {
  cursor: string;
  dropped: number;
  ended: boolean;
  silent: Schemas["SilentBroker"][];
}

export interface Live<T> {
  /** Newest first. */
  items: T[];
  dropped: number;
  /** Duration of traffic missed because the lease expired between polls. */
  gapMs: number;
  /** Whether the brokers have started capturing. */
  isOn: boolean;
  isEnded: boolean;
  isPaused: boolean;
  silent: Schemas["SilentBroker"][];
  error?: string;
  toggle: () => void;
  clear: () => void;
}

export const LIVE_ITEMS_MAX = 5000;
/** The brokers close a live view that is not polled for this long. */
const LEASE_MS = 15_000;
const LIVE_POLL_MS = 500;

/** Polls a trace or watch until the component unmounts, the user pauses it, or it reaches its time limit. */
export function useLive<P extends LivePage, T>(
  poll: (id: string, cursor: string | undefined) => Promise<P>,
  itemsOf: (page: P) => T[],
): Live<T> {
  const [view, setView] = useState<{ id: string; cursor?: string; polledAt?: number } | undefined>({ id: viewId() });
  const [seen, setSeen] = useState({ items: [] as T[], dropped: 0, gapMs: 0, isEnded: false });
  const step = async () => {
    if (!view) return undefined;
    const { cursor } = view;
    const page = await poll(view.id, cursor);
    // A concurrent refresh may already have fetched this page.
    if (view.cursor !== cursor) return page;
    const gapMs = Math.max(0, Date.now() - (view.polledAt ?? Date.now()) - LEASE_MS);
    Object.assign(view, { cursor: page.cursor, polledAt: Date.now() });
    const fresh = itemsOf(page).toReversed();
    setSeen((old) => ({
      items: fresh.length > 0 ? [...fresh, ...old.items].slice(0, LIVE_ITEMS_MAX) : old.items,
      dropped: old.dropped + page.dropped,
      gapMs: old.gapMs + gapMs,
      isEnded: page.ended,
    }));
    if (page.ended) setView(undefined);
    return page;
  };
  const { data, error } = useQuery(step, [view?.id], view && LIVE_POLL_MS, "all");
  return {
    ...seen,
    isOn: data !== undefined && !error,
    isPaused: !view,
    silent: data?.silent ?? [],
    error,
    toggle: () => setView(view ? undefined : { id: viewId() }),
    clear: () => setSeen({ ...seen, items: [], dropped: 0, gapMs: 0 }),
  };
}
