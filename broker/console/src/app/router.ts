// Hash-based routing. Routes and resource names are in the URL fragment, so proxies never see them.

import { useEffect, useState } from "preact/hooks";

export type Params = Record<string, string | null | undefined>;

export interface Route {
  path: string;
  params: URLSearchParams;
}

export function currentRoute(): Route {
  const [, path, query] = /^#?([^?]*)\??(.*)$/s.exec(location.hash) ?? [];
  return { path: path || "/", params: new URLSearchParams(query) };
}

export function href(path: string, params: Params = {}): string {
  const given = Object.entries(params).filter((entry): entry is [string, string] => Boolean(entry[1]));
  return given.length > 0 ? `#${path}?${new URLSearchParams(given)}` : `#${path}`;
}

/** Returns the current URL with updated parameters, omitting empty values. */
export function withParams(params: Params): string {
  const place = currentRoute();
  return href(place.path, { ...Object.fromEntries(place.params), ...params });
}

/** Updates parameters without adding a browser history entry. */
export function setParams(params: Params): void {
  location.replace(withParams(params));
}

export function useRoute(): Route {
  const [, setHash] = useState(location.hash);
  useEffect(() => {
    const follow = () => setHash(location.hash);
    addEventListener("hashchange", follow);
    follow();
    return () => removeEventListener("hashchange", follow);
  }, []);
  return currentRoute();
}

export function useParam(name: string, otherwise = ""): string {
  return useRoute().params.get(name) ?? otherwise;
}

/** A parameter restricted to `choices`. The first choice is the default. */
export function useChoice<const T extends string>(name: string, choices: readonly [T, ...T[]]): T {
  const given = useParam(name);
  return choices.find((choice) => choice === given) ?? choices[0];
}

/** State that survives reloads and back/forward navigation. */
export function useHistoryState<T>(name: string, initial: T): [T, (value: T) => void] {
  const kept = () => history.state as Record<string, T> | null;
  const [value, setValue] = useState(() => kept()?.[name] ?? initial);
  const { hash } = location;
  useEffect(() => {
    // Effects run after paint, by which time the browser may have navigated to another history entry.
    if (location.hash === hash) history.replaceState({ ...kept(), [name]: value }, "");
  }, [value, hash]);
  return [value, setValue];
}

const RETURN_ROUTE_KEY = "dunlin-wanted";

/** Saves the current route before redirecting to the OIDC provider. */
export function saveRoute(): void {
  sessionStorage.setItem(RETURN_ROUTE_KEY, location.hash);
}

/** Restores and clears the saved route. */
export function restoreRoute(): void {
  const wanted = sessionStorage.getItem(RETURN_ROUTE_KEY);
  sessionStorage.removeItem(RETURN_ROUTE_KEY);
  if (wanted?.startsWith("#") && currentRoute().path === "/") location.replace(wanted);
}
