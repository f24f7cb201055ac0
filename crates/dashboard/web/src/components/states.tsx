// Loading, empty and error states.

import type { ComponentChildren } from "preact";
import type { Live } from "../api/live";
import { hasStatus } from "../api/transport";
import { Icon, type IconName } from "./icon";

export interface Advice {
  title: string;
  text?: string;
  /** A command that gets the user further. */
  command?: string;
}

export const NO_ENGINE: Advice = {
  title: "The engine does not answer",
  text: "Any container command starts it, and this page connects by itself.",
  command: "isopod ps",
};

export const NO_CLUSTER: Advice = {
  title: "No cluster answers",
  text: "Start one on this machine, or give the dashboard --kubeconfig. This page connects by itself.",
  command: "sudo isopod server",
};

interface EmptyProps extends Advice {
  icon?: IconName;
  error?: Error;
}

export function Empty({ icon = "empty", title, text, command, error }: EmptyProps) {
  return (
    <div class="empty" role={error ? "alert" : undefined}>
      <Icon name={icon} />
      <h2>{title}</h2>
      {text && <p>{text}</p>}
      {command && <code class="command">{command}</code>}
      {error && <p class="cause">{error.message}</p>}
    </div>
  );
}

export function Notice({ children }: { children: ComponentChildren }) {
  return (
    <div class="notice" role="alert">
      <Icon name="warning" />
      <div>{children}</div>
    </div>
  );
}

interface LoadedProps<T> {
  live: Live<T>;
  /** Shown when the service cannot be reached, or its command fails. */
  offline?: Advice;
  children(data: T): ComponentChildren;
}

/** Shows live data once it is there. After a failure the last data stays, below a warning. */
export function Loaded<T>({ live: { data, error }, offline, children }: LoadedProps<T>) {
  if (data !== undefined) {
    return (
      <>
        {error && <Notice>This may be out of date: {error.message}</Notice>}
        {children(data)}
      </>
    );
  }
  if (!error) return <output class="loading">Loading…</output>;
  if (hasStatus(error, 403)) {
    return <Empty icon="lock" title="You have no access to this" error={error} />;
  }
  const advice = hasStatus(error, 503) || hasStatus(error, 422) ? offline : undefined;
  return <Empty icon="warning" title="This cannot be shown" {...advice} error={error} />;
}
