// The search in an application's logs, also in those of containers that are gone.

import { useState } from "preact/hooks";
import type { LogLine, LogLines } from "../../../generated/schema";
import type { Application } from "../../api/applications";
import { plainText } from "../../api/logs";
import { searchLogs } from "../../api/site";
import { Card } from "../../components/layout";
import { Notice } from "../../components/states";
import { useTask } from "../../components/task";

export function describeLine({ time, service, release, text }: LogLine): string {
  const origin = release ? `${service}, release ${release}` : service;
  return plainText(`${new Date(time).toLocaleString()}  ${origin}  ${text}`);
}

export function FoundLines({ found: { lines, gaps, next_until } }: { found: LogLines }) {
  return (
    <>
      {gaps.length > 0 && <Notice>{gaps.join("\n")}</Notice>}
      <pre class="value found-lines">{lines.map(describeLine).join("\n") || "No line."}</pre>
      {next_until && <p class="muted">These are the newest {lines.length} lines.</p>}
    </>
  );
}

export function LogSearch({ application }: { application: Application }) {
  const [form, setForm] = useState({ text: "", service: "", isPattern: false });
  const search = useTask<LogLines>();
  const submit = (event: Event) => {
    event.preventDefault();
    const { text, service, isPattern } = form;
    const query = { [isPattern ? "regex" : "text"]: text, ignore_case: "true" };
    search.run(() => searchLogs(application, service ? { ...query, services: service } : query));
  };
  return (
    <Card title="Search">
      <form class="toolbar" onSubmit={submit}>
        <input
          required
          aria-label="Text in the logs"
          placeholder="Text in all kept logs"
          onInput={(event) => setForm({ ...form, text: event.currentTarget.value })}
        />
        <select
          aria-label="Service"
          onChange={(event) => setForm({ ...form, service: event.currentTarget.value })}
        >
          <option value="">All services</option>
          {application.services.map(({ name }) => (
            <option key={name}>{name}</option>
          ))}
        </select>
        <label>
          <input
            type="checkbox"
            onChange={() => setForm({ ...form, isPattern: !form.isPattern })}
          />{" "}
          Regular expression
        </label>
        <button type="submit" disabled={search.isRunning}>
          {search.isRunning ? "Searching…" : "Search"}
        </button>
      </form>
      {(search.error || search.result) && (
        <div class="card-body form">
          {search.error && <Notice>{search.error.message}</Notice>}
          {search.result && <FoundLines found={search.result} />}
        </div>
      )}
    </Card>
  );
}
