// The audit log: every change, terminal, download and refusal.

import { useState } from "preact/hooks";
import type { AuditEntry } from "../../../generated/schema";
import { useLive } from "../../api/live";
import { auditLog } from "../../api/people";
import { showDialog } from "../../components/dialog";
import { Facts, Page } from "../../components/layout";
import { Loaded, Notice } from "../../components/states";
import { Status } from "../../components/status";
import { type Column, Table, useFilter } from "../../components/table";
import { formatNumber } from "../../format";
import type { Health } from "../../health";

/** The last is the most that the server returns. */
const LIMITS = [200, 2000, 10_000];

/** An operation that the server has accepted may still fail, as the application's history shows. */
function answerOf({ status }: AuditEntry): Health {
  if (status < 400) return { tone: "good", label: "Accepted" };
  if ([401, 403, 429].includes(status)) return { tone: "bad", label: "Refused" };
  return { tone: "busy", label: "Failed" };
}

function showEntry(entry: AuditEntry): void {
  const facts = {
    Who: entry.who,
    From: entry.address ?? "the engine's socket",
    Action: entry.action,
    Application: entry.application,
    Operation: entry.operation,
    Answer: `${answerOf(entry).label} (HTTP ${entry.status})`,
  };
  showDialog(new Date(entry.time).toLocaleString(), <Facts facts={facts} />);
}

/** Two entries may be equal, so each has its position in the log. */
type Row = AuditEntry & { position: number };

const COLUMNS: Column<Row>[] = [
  {
    title: "Time",
    width: "132px",
    value: ({ position }) => -position,
    render: (entry) => (
      <button type="button" class="link" onClick={() => showEntry(entry)}>
        {new Date(entry.time).toLocaleString([], {
          month: "short",
          day: "numeric",
          hour: "2-digit",
          minute: "2-digit",
          hourCycle: "h23",
        })}
      </button>
    ),
  },
  { title: "Who", isEssential: true, value: ({ who }) => who },
  { title: "Action", isEssential: true, value: ({ action }) => action },
  { title: "Application", width: "14%", value: ({ application }) => application ?? "" },
  { title: "From", width: "14%", value: ({ address }) => address ?? "" },
  {
    title: "Answer",
    width: "120px",
    value: ({ status }) => status,
    render: (entry) => <Status health={answerOf(entry)} />,
  },
];

export function AuditPage() {
  const [limit, setLimit] = useState(200);
  const live = useLive(auditLog(limit));
  const { field, matches } = useFilter("Filter entries");
  const isShown = (it: AuditEntry) =>
    matches(it.who, it.action, it.application ?? "", it.address ?? "", answerOf(it).label);
  const limitChoice = (
    <select aria-label="Entries" onChange={(event) => setLimit(Number(event.currentTarget.value))}>
      {LIMITS.map((one) => (
        <option key={one} value={one}>
          Last {formatNumber(one)}
        </option>
      ))}
    </select>
  );
  return (
    <Page
      title="Audit"
      summary="Changes, terminals, downloads and refusals"
      actions={
        <>
          {field}
          {limitChoice}
        </>
      }
    >
      <Loaded live={live}>
        {({ entries, problems }) => (
          <>
            {problems.length > 0 && <Notice>These lines are damaged: {problems.join("\n")}</Notice>}
            <div class="card">
              <Table
                label="Audit log"
                columns={COLUMNS}
                rows={entries.map((entry, position) => ({ ...entry, position })).filter(isShown)}
                rowKey={({ position }) => `${position}`}
                empty={entries.length === 0 ? "Nothing has happened yet." : undefined}
              />
            </div>
          </>
        )}
      </Loaded>
    </Page>
  );
}
