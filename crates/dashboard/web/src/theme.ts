// The light and dark themes. The system's choice applies until the user makes one.

import { useEffect, useState } from "preact/hooks";

const THEME_ITEM = "isopod.theme";
const systemIsDark = matchMedia("(prefers-color-scheme: dark)");
const listeners = new Set<(theme: string) => void>();

function currentTheme(): string {
  return localStorage.getItem(THEME_ITEM) ?? (systemIsDark.matches ? "dark" : "light");
}

function applyTheme(): void {
  document.documentElement.dataset.theme = currentTheme();
  for (const listener of listeners) listener(currentTheme());
}

export function toggleTheme(): void {
  localStorage.setItem(THEME_ITEM, currentTheme() === "dark" ? "light" : "dark");
  applyTheme();
}

export function useTheme(): string {
  const [theme, setTheme] = useState(currentTheme);
  useEffect(() => {
    listeners.add(setTheme);
    return () => listeners.delete(setTheme);
  }, []);
  return theme;
}

/** Returns a colour of the current theme, for code that draws without CSS. */
export function themeColor(name: string): string {
  return getComputedStyle(document.documentElement).getPropertyValue(`--${name}`).trim();
}

systemIsDark.addEventListener("change", applyTheme);
applyTheme();
