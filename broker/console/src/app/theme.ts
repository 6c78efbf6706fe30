// Light and dark themes. The default is the system preference.

import { useEffect, useState } from "preact/hooks";
import { appEvents } from "../api/client";

type Theme = "light" | "dark";

const KEY = "dunlin-theme";
const system = matchMedia("(prefers-color-scheme: dark)");

function current(): Theme {
  const chosen = localStorage.getItem(KEY);
  if (chosen === "light" || chosen === "dark") return chosen;
  return system.matches ? "dark" : "light";
}

function apply(): void {
  document.documentElement.dataset.theme = current();
  appEvents.dispatchEvent(new Event("theme"));
}

apply();
system.addEventListener("change", apply);

export function toggleTheme(): void {
  localStorage.setItem(KEY, current() === "dark" ? "light" : "dark");
  apply();
}

export function useTheme(): Theme {
  const [theme, setTheme] = useState(current);
  useEffect(() => {
    const follow = () => setTheme(current());
    appEvents.addEventListener("theme", follow);
    return () => appEvents.removeEventListener("theme", follow);
  }, []);
  return theme;
}
