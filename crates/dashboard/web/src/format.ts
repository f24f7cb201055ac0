// Numbers, sizes and times for people.

export function formatBytes(bytes: number): string {
  const units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];
  const power = Math.min(Math.floor(Math.log2(Math.max(bytes, 1)) / 10), units.length - 1);
  const value = bytes / 1024 ** power;
  return `${Number(value.toFixed(value < 100 ? 1 : 0))} ${units[power]}`;
}

export function formatPercent(fraction: number): string {
  return `${Number((fraction * 100).toFixed(fraction < 0.01 ? 2 : 1))}%`;
}

export function formatNumber(value: number): string {
  return value.toLocaleString("en");
}

/** Returns `1 pod` or `5,000 pods`. */
export function count(amount: number, noun: string): string {
  return `${formatNumber(amount)} ${noun}${amount === 1 ? "" : "s"}`;
}

/** Formats the time since a moment, which is in RFC 3339 or in seconds since 1970. */
export function formatAge(moment: string | number | undefined): string {
  const thenMs = typeof moment === "number" ? moment * 1000 : Date.parse(moment ?? "");
  if (!(thenMs > 0)) return "";
  const minutes = Math.floor((Date.now() - thenMs) / 60_000);
  if (minutes < 1) return "just now";
  if (minutes < 120) return `${minutes} min ago`;
  if (minutes < 48 * 60) return `${Math.floor(minutes / 60)} h ago`;
  return `${count(Math.floor(minutes / (24 * 60)), "day")} ago`;
}
