// Live data: values that are loaded, kept current and shared while a component shows them.

import { useEffect, useState } from "preact/hooks";

/** Changes are drawn at most this often, however fast they arrive. */
const REDRAW_MS = 150;

export interface Live<T> {
  /** The latest value. It stays when a later attempt fails. */
  data?: T;
  error?: Error;
}

export interface Source<T> {
  /** Components that use the same key share one source. */
  key: string;
  /** The pause before `run` starts again after it has ended or failed. */
  intervalMs: number;
  /** Publishes values until it ends. `read` is called only when a value is drawn. */
  run(publish: (read: () => T) => void, signal: AbortSignal): Promise<void>;
}

class Subscription<T> {
  state: Live<T> = {};
  readonly listeners = new Set<() => void>();
  readonly controller = new AbortController();
  private pending?: () => T;
  private isThrottled = false;
  private isStale = false;
  private wake = () => {};

  async repeat(source: Source<T>): Promise<void> {
    const { signal } = this.controller;
    while (!signal.aborted) {
      this.isStale = false;
      await source.run(this.publish, signal).catch(this.fail);
      await sleep(REDRAW_MS);
      if (this.isStale) continue;
      await new Promise<void>((resolve) => {
        this.wake = resolve;
        // A hidden tab does not poll. It is refreshed when it is shown.
        setTimeout(() => document.hidden || resolve(), source.intervalMs);
      });
    }
  }

  refresh(): void {
    this.isStale = true;
    this.wake();
  }

  private publish = (read: () => T): void => {
    this.pending = read;
    if (!this.isThrottled) this.flush();
  };

  private flush = (): void => {
    const read = this.pending;
    this.pending = undefined;
    this.isThrottled = read !== undefined;
    if (!read) return;
    this.update({ data: read() });
    setTimeout(this.flush, REDRAW_MS);
  };

  private fail = (error: Error): void => {
    const data = this.pending?.() ?? this.state.data;
    this.pending = undefined;
    this.update({ data, error });
  };

  private update(state: Live<T>): void {
    this.state = state;
    for (const listener of this.listeners) listener();
  }
}

const subscriptions = new Map<string, Subscription<unknown>>();

/** Returns a source's latest value, and redraws the component when it changes. */
export function useLive<T>(source: Source<T> | undefined): Live<T> {
  const [, setVersion] = useState(0);
  useEffect(() => source && subscribe(source, () => setVersion((n) => n + 1)), [source?.key]);
  return (source && (subscriptions.get(source.key)?.state as Live<T> | undefined)) ?? {};
}

function subscribe<T>(source: Source<T>, listener: () => void): () => void {
  const existing = subscriptions.get(source.key);
  const subscription = existing ?? new Subscription<unknown>();
  subscriptions.set(source.key, subscription);
  subscription.listeners.add(listener);
  if (existing) listener();
  else void subscription.repeat(source);
  return async () => {
    subscription.listeners.delete(listener);
    // The next page often needs the same data.
    await sleep(1000);
    if (subscription.listeners.size > 0 || subscription.controller.signal.aborted) return;
    subscription.controller.abort();
    subscriptions.delete(source.key);
  };
}

/** Returns a source that loads a value again and again. */
export function poll<T>(
  key: string,
  intervalMs: number,
  load: (signal: AbortSignal) => Promise<T>,
): Source<T> {
  return {
    key,
    intervalMs,
    async run(publish, signal) {
      const value = await load(signal);
      publish(() => value);
    },
  };
}

/** Ends the pause of every source whose key has the prefix. */
export function refresh(prefix = ""): void {
  for (const [key, subscription] of subscriptions) {
    if (key.startsWith(prefix)) subscription.refresh();
  }
}

export function sleep(ms: number): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, ms));
}

document.addEventListener("visibilitychange", () => document.hidden || refresh());
