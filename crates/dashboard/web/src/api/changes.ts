// The changes of the site's API. The server carries each out, whether or not the page stays.

import type { Change, Event, Loss, Request, Scope, Verdict } from "../../generated/schema";
import { refresh, type Source, sleep } from "./live";
import { type ProjectName, placeOf, scopeOf, siteOf } from "./site";
import { hasStatus, request, streamJson } from "./transport";

const RECONNECTIONS = 30;

/** A change of one application. */
export interface Order {
  project: ProjectName;
  change: Change;
  /** In place of the project's own place. */
  scope?: Scope;
  /** The losses to which the user has agreed. */
  losses?: Loss[];
}

/** The result of a change that has succeeded. */
export class Outcome {
  constructor(readonly events: Event[]) {}

  get warnings(): string[] {
    return this.events.filter(({ kind }) => kind === "warning").map(({ text = "" }) => text);
  }

  /** The server's own account of the result. */
  get lastStep(): string {
    const steps = this.events.filter(({ kind }) => kind === "progress" || kind === "notice");
    return steps.at(-1)?.text?.trim() ?? "";
  }
}

/** A refusal that the user's consent lifts. */
export class LossError extends Error {
  constructor(
    readonly order: Order,
    readonly losses: Loss[],
  ) {
    super(losses.map(({ text }) => text).join("\n\n"));
  }

  /** Returns the same order, with consent to these losses. */
  accepted(): Order {
    return { ...this.order, losses: [...(this.order.losses ?? []), ...this.losses] };
  }
}

/** A dry run's account, and the order that has consent to the losses which it has found. */
export interface Plan {
  text: string;
  order: Order;
}

export function textOf(events: Event[]): string {
  const line = ({ kind, text = "" }: Event) =>
    ["warning", "waiting", "gap"].includes(kind) ? `warning: ${text}\n` : text;
  return events.map(line).join("").trimEnd();
}

/** Makes a change, and fails with its cause. */
export function submit(order: Order): Promise<Outcome> {
  return run(order, false);
}

export async function plan(order: Order): Promise<Plan> {
  try {
    return { text: textOf((await run(order, true)).events), order };
  } catch (error) {
    if (error instanceof LossError) return plan(error.accepted());
    throw error;
  }
}

/** Returns an operation's events so far, for as long as it is shown. */
export function eventsOf(project: ProjectName, id: string): Source<Event[]> {
  const events: Event[] = [];
  return {
    key: `events/${id}`,
    intervalMs: 1000,
    async run(publish, signal) {
      if (events.at(-1)?.verdict) return;
      await resume(project, id, events, signal, () => publish(() => [...events]));
    },
  };
}

async function run(order: Order, isDryRun: boolean): Promise<Outcome> {
  const { project, change, scope, losses = [] } = order;
  const body: Request = {
    application: project.name,
    change,
    scope: scope ?? (await scopeOf(placeOf(project), project.namespace)),
    is_dry_run: isDryRun,
    accepted_losses: losses.map(({ id }) => id),
    author: "the dashboard",
  };
  const id = crypto.randomUUID();
  await request(`site/${siteOf(placeOf(project))}/operations/${id}`, { method: "PUT", body });
  refresh("operations/");

  const events: Event[] = [];
  const { problem } = await verdictOf(project, id, events);
  if (!problem) return new Outcome(events);
  if (problem.losses?.length) throw new LossError(order, problem.losses);
  // The events have the cause of a release that has failed by itself.
  throw new Error(problem.code === "reported" ? textOf(events) : problem.message);
}

async function verdictOf(project: ProjectName, id: string, events: Event[]): Promise<Verdict> {
  for (let failures = 0; failures < RECONNECTIONS; failures++) {
    const known = events.length;
    const error = await resume(project, id, events, new AbortController().signal).catch((it) => it);
    const verdict = events.at(-1)?.verdict;
    if (verdict) return verdict;
    if (hasStatus(error, 404)) break;
    if (events.length > known) failures = 0;
    await sleep(1000);
  }
  throw new Error("The connection is lost, and the outcome is unknown: see the releases.");
}

/** Adds the events that follow those which are known, until the stream ends. */
function resume(
  project: ProjectName,
  id: string,
  events: Event[],
  signal: AbortSignal,
  onEvent = () => {},
): Promise<void> {
  const route = `operations/${id}/events?after=${events.at(-1)?.number ?? 0}`;
  return streamJson<Event>(`site-stream/${siteOf(placeOf(project))}/${route}`, signal, (event) => {
    events.push(event);
    onEvent();
  });
}
