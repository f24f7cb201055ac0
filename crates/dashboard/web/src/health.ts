// The state of a thing, reduced to a word and a colour.

/** `busy` is on its way or degraded, and `idle` was stopped on purpose or has completed. */
export type Tone = "good" | "busy" | "bad" | "idle";

export interface Health {
  tone: Tone;
  label: string;
}

export function isUnhealthy({ tone }: Health): boolean {
  return tone === "bad" || tone === "busy";
}

/** Returns a key that sorts problems first. */
export function severity({ tone, label }: Health): string {
  return `${["bad", "busy", "good", "idle"].indexOf(tone)}${label}`;
}
