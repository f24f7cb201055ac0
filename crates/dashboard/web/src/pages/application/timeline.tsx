// An application's metrics and events over hours or days, and a closer look at one time.

import { useEffect, useState } from "preact/hooks";
import type { Comparison, LogLines, Timeline, TimelineEvent } from "../../../generated/schema";
import { type Application, may } from "../../api/applications";
import { useLive } from "../../api/live";
import { plainText } from "../../api/logs";
import { compare, searchLogs, timeline } from "../../api/site";
import { CPU, MEMORY, type Scale } from "../../components/charts";
import { ActionButtons } from "../../components/dialog";
import { Card } from "../../components/layout";
import { type Mark, PeriodChart, type Series } from "../../components/period-chart";
import { Loaded, Notice } from "../../components/states";
import { useTask } from "../../components/task";
import { formatNumber } from "../../format";
import { useRoute } from "../../router";
import { reveal } from "./activity";
import { forkAction } from "./checkpoints";
import { applicationHref } from "./list";
import { describeLine, FoundLines } from "./search";

const PERIODS = { "1 hour": 1, "24 hours": 24, "7 days": 7 * 24, "30 days": 30 * 24 };
const EVENTS_SHOWN = 200;
const NEEDS_ROLE = "The logs of a time need the role deployer.";
const COUNT: Scale = { color: "accent", floor: 4, format: formatNumber };
const DURATION: Scale = { color: "accent", floor: 4, format: (ms) => `${formatNumber(ms)} ms` };

/** One step of the timeline, as it was examined. */
interface Moment {
  time: Date;
  comparison: Comparison;
  logs: LogLines;
}

function chartsOf({ domains, services, volumes }: Timeline): [string, Scale, Series[]][] {
  const errors = domains.map(({ name, errors: values }) => ({
    name: domains.length > 1 ? `errors of ${name}` : "errors",
    values,
    color: "bad-fill",
  }));
  const requests = domains.map(({ name, requests: values }) => ({ name, values }));
  return [
    ["Requests", COUNT, [...requests, ...errors]],
    ["Latency, 95th percentile", DURATION, domains.map((it) => ({ ...it, values: it.p95_ms }))],
    ["CPU", CPU, services.map((it) => ({ ...it, values: it.cpu_cores }))],
    ["Memory", MEMORY, services.map((it) => ({ ...it, values: it.memory_bytes }))],
    ["Volumes", MEMORY, volumes.map((it) => ({ ...it, values: it.size_bytes }))],
  ];
}

function marksOf(events: TimelineEvent[]): Mark[] {
  const mark = ({ time_s = 0, release, is_problem }: TimelineEvent) => ({
    time: time_s,
    label: `#${release}`,
    color: is_problem ? "bad" : "muted",
  });
  return events.filter(({ kind }) => kind === "release").map(mark);
}

/** Returns the shortest period from a day on that has a time, in hours. */
function periodOf(timeMs: number): number {
  const hasTime = (hours: number) => hours >= 24 && Date.now() - timeMs < hours * 3_600_000;
  return Object.values(PERIODS).find(hasTime) ?? PERIODS["30 days"];
}

/** The address may end with a time to examine, as the link of an alert does. */
export function TimelineTab({ application }: { application: Application }) {
  const route = useRoute();
  const linked = route[route.lastIndexOf("timeline") + 1];
  const linkedMs = Date.parse(linked ?? "");
  const [hours, setHours] = useState(periodOf(linkedMs || Date.now()));
  const live = useLive(timeline(application, hours));
  const moment = useTask<Moment>();
  const choose = (seconds: number, stepS = live.data?.step_s ?? 60) => {
    const start = Math.floor(seconds / stepS) * stepS;
    const [since = "", until = ""] = [start, start + stepS].map((it) =>
      new Date(it * 1000).toISOString(),
    );
    const time = new Date(Math.min(seconds * 1000, Date.now()));
    // The address bar then has a link for a colleague.
    history.replaceState(null, "", applicationHref(application, "timeline", time.toISOString()));
    moment.run(async () => {
      if (!may(application, "deployer")) throw new Error(NEEDS_ROLE);
      const comparison = await compare(application, time.toISOString());
      const logs = await searchLogs(application, { since, until, limit: "500" });
      return { time, comparison, logs };
    });
  };
  useEffect(() => {
    if (linkedMs) choose(linkedMs / 1000, 60);
  }, [linkedMs]);

  return (
    <>
      {linked && !linkedMs && <Notice>{`The time in this link is invalid: ${linked}`}</Notice>}
      <div class="form-row">
        <select
          aria-label="Period"
          value={hours}
          onChange={(it) => setHours(Number(it.currentTarget.value))}
        >
          {Object.entries(PERIODS).map(([label, value]) => (
            <option key={value} value={value}>
              The last {label}
            </option>
          ))}
        </select>
        <input
          type="datetime-local"
          aria-label="Time to examine"
          onChange={({ currentTarget: { value } }) => value && choose(Date.parse(value) / 1000)}
        />
      </div>
      <Loaded live={live}>
        {(all) => (
          <>
            {all.gaps.length > 0 && <Notice>{all.gaps.join("\n")}</Notice>}
            <div class="columns">
              {chartsOf(all)
                .filter(([, , series]) => series.length > 0)
                .map(([title, scale, series]) => (
                  <PeriodChart
                    key={title}
                    {...{ title, scale, series }}
                    times={all.times_s}
                    marks={marksOf(all.events)}
                    onChoose={choose}
                  />
                ))}
            </div>
            {moment.isRunning && <output class="loading">Examining that time…</output>}
            {moment.error && <Notice>{moment.error.message}</Notice>}
            {moment.result && <Examined application={application} moment={moment.result} />}
            <Events all={all.events} onChoose={choose} />
          </>
        )}
      </Loaded>
    </>
  );
}

function Examined({ application, moment }: { application: Application; moment: Moment }) {
  const { time, comparison, logs } = moment;
  const { symptoms, shifts, gaps, new_lines, failed_requests } = comparison;
  const fork = forkAction(application, time.toLocaleString(), { at: time.toISOString() });
  // A cluster takes no checkpoints.
  const actions = application.namespace ? [] : [fork];
  const newLines = new_lines.map(({ first, count }) => `${count} × ${describeLine(first)}`);
  const failed = failed_requests.map(({ time_s, count, text }) =>
    plainText(`${new Date(time_s * 1000).toLocaleString()}  ${count} × ${text}`),
  );
  return (
    <Card title="The chosen time" aside={<ActionButtons actions={actions} />}>
      <div class="card-body form" ref={reveal}>
        <strong>{time.toLocaleString()}</strong>
        {[...symptoms, ...shifts, ...gaps].map((text) => (
          <p key={text}>{plainText(text)}</p>
        ))}
        {failed.length > 0 && <p class="muted">Failed requests, from the first of each kind:</p>}
        {failed.length > 0 && <pre class="value found-lines">{failed.join("\n")}</pre>}
        {newLines.length > 0 && <p class="muted">Lines that were not printed before:</p>}
        {newLines.length > 0 && <pre class="value found-lines">{newLines.join("\n")}</pre>}
        <p class="muted">The logs of that time:</p>
        <FoundLines found={logs} />
      </div>
    </Card>
  );
}

function Events({ all, onChoose }: { all: TimelineEvent[]; onChoose(seconds: number): void }) {
  const entry = ({ time_s = 0, kind = "other", text = "", is_problem }: TimelineEvent) => (
    <li key={`${time_s}/${text}`} class="entry-header">
      <button type="button" class="link" onClick={() => onChoose(time_s)}>
        {new Date(time_s * 1000).toLocaleString()}
      </button>
      <span class={`badge ${is_problem ? "bad" : "idle"}`}>{kind.replaceAll("_", " ")}</span>
      <span>{plainText(text)}</span>
    </li>
  );
  const aside = all.length > EVENTS_SHOWN && <span class="muted">the last {EVENTS_SHOWN}</span>;
  return (
    <Card title="Events" aside={aside}>
      {all.length === 0 && <p class="note">None in this period.</p>}
      <ul class="entries">{all.slice(-EVENTS_SHOWN).reverse().map(entry)}</ul>
    </Card>
  );
}
