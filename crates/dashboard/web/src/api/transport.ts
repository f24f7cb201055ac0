// Requests to the page's server, each with the session key.

import { refresh } from "./live";

const KEY_ITEM = "isopod.key";

/** Whether the site's server serves the page on its domain, rather than `isopod dashboard`. */
export const isShared = location.protocol === "https:";

export class ApiError extends Error {
  constructor(
    /** The HTTP status, or 0 if the server does not answer. */
    readonly status: number,
    message: string,
  ) {
    super(message);
  }
}

export function hasStatus(error: unknown, status: number): boolean {
  return error instanceof ApiError && error.status === status;
}

function sessionKey(): string {
  return localStorage.getItem(KEY_ITEM) ?? "";
}

export function hasSessionKey(): boolean {
  return sessionKey() !== "";
}

export function storeSessionKey(key: string | null): void {
  if (key === null) localStorage.removeItem(KEY_ITEM);
  else localStorage.setItem(KEY_ITEM, key);
  refresh("identity");
}

function disconnected(): ApiError {
  return new ApiError(
    0,
    `The connection to ${isShared ? "the site" : "isopod dashboard"} is lost.`,
  );
}

/** Returns a route's path. The shared page has only the site's API, and reaches it without a relay. */
function pathOf(route: string): string {
  if (!isShared) return `/api/${route}`;
  const path = route.match(/^site[\w-]*\/\w+(\/v1.*)/)?.[1];
  if (!path) throw new ApiError(404, "Only `isopod dashboard` on the server shows this.");
  return path;
}

/** Exchanges the token in the address for the session key, and removes it from the history. */
export async function signIn(): Promise<void> {
  const token = location.hash.match(/^#token=(\w+)/)?.[1];
  if (!token) return;
  history.replaceState(null, "", "#/");
  const headers = { Authorization: `Bearer ${token}` };
  const response = await fetch("/api/login", { method: "POST", headers }).catch(() => undefined);
  if (response?.ok) storeSessionKey((await response.json()).key);
}

export interface RequestOptions {
  method?: string;
  body?: unknown;
  contentType?: string;
  signal?: AbortSignal;
}

export async function send(route: string, options: RequestOptions = {}): Promise<Response> {
  const { method, body, signal, contentType = "application/json" } = options;
  const key = sessionKey();
  const headers = { "Content-Type": contentType, ...(key && { Authorization: `Bearer ${key}` }) };
  const init = { method, headers, signal, body: JSON.stringify(body) };
  const response = await fetch(pathOf(route), init).catch(() => Promise.reject(disconnected()));
  if (response.ok) return response;

  // Neither a refused invitation nor a late answer to an earlier session ends the current one.
  const isOwn = key !== "" && key === sessionKey() && !route.includes("/v1/sign-in");
  if (isShared && isOwn && response.status === 401) storeSessionKey(null);
  // The proxy's own errors are not JSON.
  const problem = await response.json().catch(() => undefined);
  throw new ApiError(response.status, problem?.message ?? `The server answers ${response.status}.`);
}

export async function requestText(route: string, options?: RequestOptions): Promise<string> {
  return (await send(route, options)).text();
}

export async function request<T>(route: string, options?: RequestOptions): Promise<T> {
  return JSON.parse((await requestText(route, options)) || "null");
}

/** An isopod command from the server's list of allowed ones. */
export interface Invocation {
  command: string;
  flags?: Record<string, string>;
  operands?: string[];
  /** The standard input. */
  input?: string;
}

export function runCommand(invocation: Invocation, signal?: AbortSignal): Promise<string> {
  return requestText("command", { method: "POST", body: invocation, signal });
}

export async function commandJson<T>(invocation: Invocation, signal?: AbortSignal): Promise<T> {
  const flags = { output: "json", ...invocation.flags };
  return JSON.parse(await runCommand({ ...invocation, flags }, signal));
}

export function openSocket(route: string, protocol: string, signal: AbortSignal): WebSocket {
  signal.throwIfAborted();
  const protocols = [protocol, `isopod.key.${sessionKey()}`];
  const socket = new WebSocket(location.origin.replace("http", "ws") + pathOf(route), protocols);
  socket.binaryType = "arraybuffer";
  const close = () => socket.close();
  signal.addEventListener("abort", close);
  socket.addEventListener("close", () => signal.removeEventListener("abort", close));
  return socket;
}

export interface StreamHandlers {
  /** Runs once the request has succeeded. Only a relayed stream has a socket. */
  onOpen?(socket?: WebSocket): void;
  onData(bytes: Uint8Array): void;
}

/** Follows a response until it ends. */
export function stream(route: string, signal: AbortSignal, handlers: StreamHandlers) {
  return (isShared ? fetchStream : relayStream)(route, signal, handlers);
}

async function fetchStream(route: string, signal: AbortSignal, handlers: StreamHandlers) {
  const reader = (await send(route, { signal })).body?.getReader();
  try {
    handlers.onOpen?.();
    for (;;) {
      // A broken connection ends the stream, as it does a relayed one.
      const chunk = await reader?.read().catch(() => undefined);
      if (!chunk?.value) return;
      handlers.onData(chunk.value);
    }
  } finally {
    reader?.cancel().catch(() => {});
  }
}

/** The relay's first message holds the request's status. */
function relayStream(route: string, signal: AbortSignal, handlers: StreamHandlers) {
  return new Promise<void>((resolve, reject) => {
    const socket = openSocket(route, "isopod", signal);
    let isOpen = false;
    socket.onclose = () => (isOpen ? resolve() : reject(disconnected()));
    socket.onmessage = ({ data }: MessageEvent<ArrayBuffer>) => {
      try {
        if (isOpen) return handlers.onData(new Uint8Array(data));
        const { status, message } = JSON.parse(new TextDecoder().decode(data));
        if (status !== 200) throw new ApiError(status, message);
        isOpen = true;
        handlers.onOpen?.(socket);
      } catch (error) {
        reject(error);
        socket.close();
      }
    };
  });
}

/** Follows a response that has one JSON document on each line. */
export function streamJson<T>(route: string, signal: AbortSignal, onDocument: (item: T) => void) {
  const decoder = new TextDecoder();
  let partial = "";
  return stream(route, signal, {
    onData(bytes) {
      const lines = (partial + decoder.decode(bytes, { stream: true })).split("\n");
      partial = lines.pop() ?? "";
      for (const line of lines.filter(Boolean)) onDocument(JSON.parse(line));
    },
  });
}
