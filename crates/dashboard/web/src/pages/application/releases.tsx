// An application's releases, their commits, differences and output, and rolling back.

import type * as Schema from "../../../generated/schema";
import { type Application, may, requires, shortId } from "../../api/applications";
import { submit } from "../../api/changes";
import { useLive } from "../../api/live";
import { plainText } from "../../api/logs";
import { applications, origin as originOf, type Revision } from "../../api/revisions";
import { history, releaseOutput } from "../../api/site";
import { isShared } from "../../api/transport";
import { Changes, type FieldChange } from "../../components/changes";
import { type Action, ActionButtons } from "../../components/dialog";
import { Card } from "../../components/layout";
import { Empty, Loaded, Notice } from "../../components/states";
import { Status } from "../../components/status";
import { useTask } from "../../components/task";
import { count, formatAge } from "../../format";
import type { Health } from "../../health";
import { href } from "../../router";

// The server sends these fields, which only an older record may lack.
type ServiceSummary = Required<Schema.ServiceSummary>;
interface Release extends Required<Omit<Schema.Release, "services">> {
  services: Record<string, ServiceSummary>;
}

const OUTCOMES: Record<Release["outcome"], Health> = {
  pending: { tone: "busy", label: "Under way" },
  unchecked: { tone: "idle", label: "Unchecked" },
  good: { tone: "good", label: "Good" },
  failed: { tone: "bad", label: "Failed" },
};

function imageOf({ image, image_id }: ServiceSummary): string {
  return image_id ? `${image} (${image_id.replace("sha256:", "").slice(0, 12)})` : image;
}

/** A record has only a hash of each definition, because the definition may hold secrets. */
function serviceChanges(name: string, old?: ServiceSummary, now?: ServiceSummary): FieldChange[] {
  if (!old || !now) {
    const field = `${name}: ${old ? "removed" : "added"}`;
    return [{ field, before: old && imageOf(old), after: now && imageOf(now) }];
  }

  const changes: FieldChange[] = [];
  if (imageOf(old) !== imageOf(now)) {
    changes.push({ field: `${name}: image`, before: imageOf(old), after: imageOf(now) });
  }
  // The hash covers the image's name, so it shows other changes only if that name is the same.
  if (old.image === now.image && old.config_hash !== now.config_hash) {
    changes.push({ field: `${name}: other settings or variables` });
  }
  if (old.replicas !== now.replicas) {
    const [before, after] = [old, now].map(({ replicas }) => count(replicas, "replica"));
    changes.push({ field: `${name}: scale`, before, after });
  }
  return changes;
}

function differences(old: Release | undefined, now: Release): FieldChange[] {
  const before = new Map(Object.entries(old?.services ?? {}));
  const after = new Map(Object.entries(now.services));
  const names = [...new Set([...before.keys(), ...after.keys()])].sort();
  return names.flatMap((name) => serviceChanges(name, before.get(name), after.get(name)));
}

function rollbackAction(application: Application, current: Release, target: Release): Action {
  const { name } = application;
  const replaced: string[] = [];
  const removed: string[] = [];
  for (const [service, now] of Object.entries(current.services)) {
    const old = Object.hasOwn(target.services, service) ? target.services[service] : undefined;
    const isChanged = old?.config_hash !== now.config_hash || old.image_id !== now.image_id;
    if (!old) removed.push(service);
    else if (isChanged && !old.is_job) replaced.push(service);
  }

  const sentences = [
    `Its services get the images, settings and variables of release ${target.number}.`,
    replaced.length > 0 && `Replaced: ${replaced.join(", ")}.`,
    removed.length > 0 && `Removed: ${removed.join(", ")}.`,
    replaced.length + removed.length > 0 &&
      "Files that those containers have written outside volumes are lost.",
    "\nData is not rolled back: volumes and databases stay as they are, and no migration is undone.",
  ];
  return {
    verb: "Roll back",
    icon: "undo",
    subject: `${name} to release ${target.number}`,
    warning: sentences.filter(Boolean).join("\n"),
    ...requires(application, "deployer"),
    done: `${name} is back at release ${target.number}.`,
    run: () =>
      submit({ project: application, change: { rollback: { to: target.number, wait: true } } }),
  };
}

function CommitLine({ commit }: { commit: Schema.Commit }) {
  const changes = commit.is_modified ? ", with changes that were not committed" : "";
  return (
    <p class="commit">
      <code title={`${commit.id}${changes}`}>{shortId(commit)}</code>
      <span>{plainText(commit.subject ?? "")}</span>
      {commit.author && <span class="muted">by {plainText(commit.author)}</span>}
    </p>
  );
}

/** Scrolls an output to its last lines, which say how the release ended. */
function scrollToEnd(element: HTMLElement | null): void {
  element?.scrollTo(0, element.scrollHeight);
}

/** Loads a release's output each time that it is unfolded. */
function Output({ application, number }: { application: Application; number: number }) {
  const { isRunning, result, error, run, reset } = useTask<string | null>();
  const load = () => run(() => releaseOutput(application, number));
  return (
    <details
      class="release-output"
      onToggle={(event) => (event.currentTarget.open ? load() : reset())}
    >
      <summary class="muted">Output</summary>
      {isRunning && <p class="muted">Loading…</p>}
      {error && (
        <Notice>
          <p>The output cannot be read: {plainText(error.message)}</p>
          <button type="button" class="link" onClick={load}>
            Try again
          </button>
        </Notice>
      )}
      {result === null && (
        <p class="muted">
          Its output is not kept. A server has that of the last ten releases that it has run.
        </p>
      )}
      {result === "" && <p class="muted">It has printed nothing.</p>}
      {result && (
        <pre class="value" ref={scrollToEnd}>
          {plainText(result)}
        </pre>
      )}
    </details>
  );
}

/** A definition that the page Deploy has stored, and that can be deployed again from there. */
function RevisionLine({ revision: { number, draft, time } }: { revision: Revision }) {
  return (
    <p class="commit">
      <a href={href("deploy", draft.name, `${number}`)}>Revision {number}</a>
      <span class="muted">
        from {originOf(draft)}, {formatAge(time)}
      </span>
    </p>
  );
}

interface ReleaseEntryProps {
  application: Application;
  record: Schema.App;
  release: Release;
  revisions: Revision[];
}

function ReleaseEntry({ application, record, release, revisions }: ReleaseEntryProps) {
  const { number, origin, outcome, author, cause, commit, late_failure } = release;
  const releases = record.releases as Release[];
  const current = releases.find((it) => it.number === record.current);
  const isKept = record.kept?.includes(number) && application.state !== "releasing";
  const mayReturn = current && release !== current && isKept;

  // Changes are shown against the latest earlier release that has not failed.
  const isBaseline = (it: Release) => it.number < number && it.outcome !== "failed";
  const changes = differences(releases.filter(isBaseline).at(-1), release);
  return (
    <li aria-label={`Release ${number}`}>
      <div class="entry-header">
        <strong>Release {number}</strong>
        <span class={`badge ${OUTCOMES[outcome].tone}`}>{OUTCOMES[outcome].label}</span>
        {late_failure && <span class="badge bad">Failed later</span>}
        {typeof origin === "object" && "rollback" in origin && (
          <span class="tag">rollback to {origin.rollback}</span>
        )}
        <span class="muted" title={author.time}>
          {formatAge(author.time)}
          {author.name && ` by ${author.name}`}
        </span>
        {release === current && <Status health={{ tone: "good", label: "Current" }} />}
        {mayReturn && <ActionButtons actions={[rollbackAction(application, current, release)]} />}
      </div>
      {commit && <CommitLine commit={commit} />}
      {revisions.map((revision) => (
        <RevisionLine key={revision.number} revision={revision} />
      ))}
      {cause && <pre class="value">{plainText(cause)}</pre>}
      {late_failure && <pre class="value">{plainText(late_failure)}</pre>}
      <Changes changes={changes} />
      {outcome !== "pending" && may(application, "deployer") && (
        <Output application={application} number={number} />
      )}
    </li>
  );
}

export function ReleasesTab({ application }: { application: Application }) {
  const drafts = useLive(isShared || application.namespace ? undefined : applications).data;
  const stored = drafts?.find(({ name }) => name === application.name);
  const revisionsOf = (number?: number) =>
    (stored?.revisions ?? [])
      .filter((it) => it.draft.format === "compose" && it.release === number)
      .reverse();

  const list = (record: Schema.App | null) => {
    if (!record?.releases.length) {
      return <Empty title="No releases" text="The server has recorded none." />;
    }
    // Numbers begin again after `down`, so the key has the time too.
    const entries = (record.releases as Release[]).map((release) => (
      <ReleaseEntry
        key={`${release.number}/${release.author.time}`}
        {...{ application, record, release }}
        revisions={revisionsOf(release.number)}
      />
    ));
    return (
      <Card title="Releases">
        {stored?.problem && (
          <Notice>The revisions of the page Deploy are not imported: {stored.problem}</Notice>
        )}
        <ul class="entries">
          {entries.reverse()}
          {revisionsOf(undefined).map((revision) => (
            <li key={revision.number}>
              <RevisionLine revision={revision} />
            </li>
          ))}
        </ul>
      </Card>
    );
  };
  return <Loaded live={useLive(history(application))}>{list}</Loaded>;
}
