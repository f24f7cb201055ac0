// Deploys a compose file or manifests from an editor, from Git or from a template.

import { useState } from "preact/hooks";
import { shortId, useVerdicts } from "../api/applications";
import { type Live, refresh, useLive } from "../api/live";
import {
  type Application,
  applications,
  type Draft,
  deploy,
  type GitSource,
  origin,
  type Preview,
  preview,
  type Revision,
  storeVariables,
  type Template,
} from "../api/revisions";
import { composeFiles } from "../api/site";
import { begin } from "../components/dialog";
import { Diff, Editor, Field } from "../components/editor";
import { Card, Page } from "../components/layout";
import { Empty, Loaded, Notice } from "../components/states";
import { Status } from "../components/status";
import { type Column, NameLink, Table } from "../components/table";
import { useTask } from "../components/task";
import { formatAge } from "../format";
import type { Health } from "../health";
import { href } from "../router";
import { Activity, reveal, Steps } from "./application/activity";
import { STATES } from "./application/condition";
import { applicationHref } from "./application/list";
import { HostAccess, TemplateChoice, TemplateDetails } from "./template";

/** A draft in the form. `template` is null until the chosen one is loaded, and absent for other sources. */
interface Form extends Draft {
  template?: Template | null;
}

const EMPTY: Draft = { name: "", format: "compose", text: "", git: null };
const NO_GIT: GitSource = { url: "", reference: "", path: "", commit: "" };
const FORMATS = { compose: "Compose file, on the engine", manifests: "Manifests, on the cluster" };
const EXAMPLES = {
  compose: 'services:\n  web:\n    image: nginx\n    ports: ["8080:80"]',
  manifests: "apiVersion: apps/v1\nkind: Deployment\n…",
};
const REMOVALS = {
  compose:
    "Changed containers are replaced, and those of removed services are deleted. Their files outside volumes are lost. Volumes stay.",
  manifests: "Objects that are no longer in the manifests stay in the cluster.",
};

function outcome(revision: Revision | undefined): Health {
  return revision?.hasSucceeded
    ? { tone: "good", label: "Applied" }
    : { tone: "bad", label: "Not completed" };
}

/** An application that the page has deployed. */
interface Entry extends Application {
  last: Draft;
  health: Health;
  from: string;
  time?: string;
}

const COLUMNS: Column<Entry>[] = [
  {
    title: "Name",
    value: ({ name }) => name,
    render: ({ name }) => <NameLink href={href("deploy", name)} name={name} />,
  },
  { title: "Status", width: "160px", render: ({ health }) => <Status health={health} /> },
  { title: "Kind", value: ({ last }) => FORMATS[last.format] },
  { title: "From", value: ({ from }) => from },
  { title: "Deployed", width: "120px", render: ({ time }) => formatAge(time) },
];

/** Returns the page's applications. Those with a compose file exist only while the site has them. */
function useEntries(): Live<Entry[]> {
  const { data, error } = useLive(applications);
  const site = useVerdicts("engine");
  const describe = (application: Application): Entry[] => {
    const revision = application.revisions.at(-1);
    if (revision?.draft.format === "manifests") {
      const { draft: last, time } = revision;
      return [{ ...application, last, health: outcome(revision), from: origin(last), time }];
    }

    const last = application.draft ?? revision?.draft;
    const deployed = site.data?.find(({ name }) => name === application.name);
    if (!last || !deployed) return [];
    const { release, state } = deployed;
    const git = last.git && { ...last.git, commit: release?.commit ? shortId(release.commit) : "" };
    const [health, from] = [STATES[state], origin({ ...last, git })];
    return [{ ...application, last, health, from, time: release?.time }];
  };
  return { data: site.data || site.error ? data?.flatMap(describe) : undefined, error };
}

export function DeployPage() {
  const live = useEntries();
  return (
    <Page title="Deploy" summary="Run a compose file or manifests, after a look at what changes">
      <Loaded live={live}>
        {(all) => (
          <>
            {all.length > 0 && (
              <Card title="Applications">
                <Table label="Applications" columns={COLUMNS} rows={all} rowKey={(it) => it.name} />
              </Card>
            )}
            <Workbench key="new" last={EMPTY} />
          </>
        )}
      </Loaded>
    </Page>
  );
}

/** `revision` is the number of one with which the editor opens. */
export function RevisionsPage({ name, revision }: { name: string; revision?: string }) {
  const live = useEntries();
  const own = live.data?.find((one) => one.name === name);
  const isCompose = own?.last.format === "compose";
  const files = useLive(isCompose ? composeFiles(name) : undefined);
  const releases = <a href={applicationHref({ name }, "releases")}>Its releases</a>;

  // The editor opens with what runs, which after a failure or a rollback is not the last draft.
  const workbench = (entry: Entry, text = entry.last.text) => (
    <Workbench
      key={`${name}/${revision}`}
      last={{ ...entry.last, text }}
      revisions={isCompose ? [] : entry.revisions}
      chosen={entry.revisions.find(({ number }) => `${number}` === revision)?.draft}
    />
  );
  return (
    <Page title={name} parent={["Deploy", "deploy"]} actions={isCompose && releases}>
      <Loaded live={live}>
        {() => {
          if (!own) return <Empty title="There is no such application" />;
          if (!isCompose) return workbench(own);
          return <Loaded live={files}>{({ files: [file] }) => workbench(own, file?.text)}</Loaded>;
        }}
      </Loaded>
    </Page>
  );
}

interface WorkbenchProps {
  last: Draft;
  /** Absent for a new application. */
  revisions?: Revision[];
  /** The draft in the form, if it is not the last one. */
  chosen?: Draft;
}

/** The form and the review. Deploy sends exactly the draft that was reviewed. */
function Workbench({ last, revisions, chosen }: WorkbenchProps) {
  const [form, setForm] = useState<Form>(
    chosen ?? { ...last, git: last.git && { ...last.git, commit: "" } },
  );
  const { template, ...draft } = form;
  // The form of a new application stays after its first deployment, and then updates it.
  const [deployed, setDeployed] = useState<Draft>();
  const isDeployed = deployed?.name === draft.name;
  const review = useTask<Preview>();
  const rollout = useTask<string>();
  const edit = (changed: Form) => {
    setForm(changed);
    review.reset();
    rollout.reset();
  };
  const rollBack = (revision: Revision) =>
    begin({
      verb: "Load",
      icon: "undo",
      subject: `revision ${revision.number}`,
      warning: !draft.git && draft.text !== last.text ? "Your changes in the editor are lost." : "",
      async run() {
        edit(revision.draft);
        void review.run(() => preview(revision.draft, false));
      },
    });
  const apply = (reviewed: Preview) => {
    review.reset();
    setDeployed(reviewed.draft);
    setForm({ ...form, git: draft.git && { ...draft.git, commit: "" } });
    rollout.run(() => deploy(reviewed).finally(refresh));
  };
  const submit = (event: Event) => {
    event.preventDefault();
    rollout.reset();
    review.run(async () => {
      if (template) await storeVariables(draft.name, template);
      return preview(draft, !revisions && !isDeployed);
    });
  };

  const before = !revisions && isDeployed ? deployed.text : last.text;
  const reviewed = review.result;
  const hasActivity = draft.format === "compose" && (revisions || isDeployed);
  return (
    <>
      <Card title={revisions ? "Definition" : "New application"}>
        <form class="card-body" onSubmit={submit}>
          <fieldset class="form" disabled={rollout.isRunning}>
            <DraftFields draft={form} isNew={!revisions} onChange={edit} />
            <div class="actions">
              <button type="submit" disabled={review.isRunning || template === null}>
                {review.isRunning ? "Checking…" : "Check and preview"}
              </button>
            </div>
          </fieldset>
        </form>
      </Card>
      {review.error && <Notice>{review.error.message}</Notice>}
      {reviewed && (
        <Card title="Review" aside={<span class="tag">from {origin(reviewed.draft)}</span>}>
          <div class="card-body form" ref={reveal}>
            <Diff before={before} after={reviewed.draft.text} />
            {typeof reviewed.plan === "string" ? (
              <pre class="value">{reviewed.plan || "Nothing changes."}</pre>
            ) : (
              <Steps plan={reviewed.plan} />
            )}
            {template && <HostAccess template={template} />}
            <p class="muted">{REMOVALS[draft.format]}</p>
            <div class="actions">
              <button type="button" class="primary" onClick={() => apply(reviewed)}>
                Deploy {draft.name}
              </button>
            </div>
          </div>
        </Card>
      )}
      {rollout.isRunning && <output class="loading">Deploying… It goes on if you leave.</output>}
      {hasActivity && <Activity project={{ name: draft.name }} />}
      {rollout.error && <Notice>{rollout.error.message}</Notice>}
      {rollout.result !== undefined && <Result draft={draft} output={rollout.result} />}
      {revisions && revisions.length > 0 && (
        <Revisions all={revisions} onChoose={rollout.isRunning ? undefined : rollBack} />
      )}
    </>
  );
}

function Result({ draft: { name, format }, output }: { draft: Draft; output: string }) {
  const target = format === "compose" ? applicationHref({ name }) : href("workloads");
  return (
    <Card title={`Deployed ${name}`} aside={<a href={target}>See it</a>}>
      <div class="card-body">
        <pre class="value">{output || "Nothing had to change."}</pre>
      </div>
    </Card>
  );
}

interface FieldsProps {
  draft: Form;
  isNew: boolean;
  onChange(draft: Form): void;
}

function DraftFields({ draft, isNew, onChange }: FieldsProps) {
  const { name, git, format, template } = draft;
  const gitField = (label: string, key: keyof GitSource, placeholder: string) => (
    <Field label={label}>
      <input
        aria-label={label}
        required={key === "url"}
        placeholder={placeholder}
        value={git?.[key]}
        onInput={({ currentTarget: { value } }) =>
          onChange({ ...draft, git: { ...NO_GIT, ...git, [key]: value, commit: "" } })
        }
      />
    </Field>
  );
  return (
    <>
      {isNew && <IdentityFields draft={draft} onChange={onChange} />}
      {template !== undefined && (
        <TemplateChoice
          name={name}
          onLoad={(loaded) => onChange({ ...draft, text: loaded.text, template: loaded })}
        />
      )}
      {git && (
        <div class="form-row">
          {gitField("Repository", "url", "https://example.org/shop.git")}
          {gitField("Branch or tag", "reference", "the default branch")}
          {gitField("Path", "path", format === "compose" ? "compose.yaml" : "the top folder")}
        </div>
      )}
      {!git && template !== null && (
        <Editor
          label="Definition"
          text={draft.text}
          placeholder={EXAMPLES[format]}
          onInput={(text) => onChange({ ...draft, text })}
        />
      )}
      {template && (
        <TemplateDetails
          template={template}
          onChange={(it) => onChange({ ...draft, template: it })}
        />
      )}
    </>
  );
}

function IdentityFields({ draft, onChange }: Omit<FieldsProps, "isNew">) {
  const isTemplate = draft.template !== undefined;
  // A template's settings are in the folder of the name under which it was loaded.
  const rename = (name: string) =>
    onChange({ ...draft, name, template: isTemplate ? null : undefined });
  return (
    <div class="form-row">
      <Field label="Name">
        <input
          aria-label="Name"
          required
          value={draft.name}
          onInput={(event) => rename(event.currentTarget.value)}
        />
      </Field>
      <Field label="Kind">
        <select
          aria-label="Kind"
          disabled={isTemplate}
          value={draft.format}
          onChange={({ currentTarget: { value } }) =>
            onChange({ ...draft, format: value as Draft["format"] })
          }
        >
          <option value="compose">{FORMATS.compose}</option>
          <option value="manifests">{FORMATS.manifests}</option>
        </select>
      </Field>
      <Field label="Source">
        <select
          aria-label="Source"
          value={draft.git ? "git" : isTemplate ? "template" : "editor"}
          onChange={({ currentTarget: { value } }) =>
            onChange({
              ...draft,
              git: value === "git" ? NO_GIT : null,
              template: value === "template" ? null : undefined,
            })
          }
        >
          <option value="editor">Editor</option>
          <option value="git">Git repository</option>
          {draft.format === "compose" && <option value="template">Template</option>}
        </select>
      </Field>
    </div>
  );
}

function Revisions({ all, onChoose }: { all: Revision[]; onChoose?(revision: Revision): void }) {
  return (
    <Card title="Revisions">
      <ul class="entries">
        {[...all].reverse().map((revision, age) => (
          <li key={revision.number} class="entry-header">
            <strong>Revision {revision.number}</strong>
            <span class="muted">
              from {origin(revision.draft)}, {formatAge(revision.time)}
            </span>
            <Status health={outcome(revision)} />
            {age > 0 && onChoose && (
              <span class="actions">
                <button
                  type="button"
                  aria-label={`Roll back to revision ${revision.number}`}
                  onClick={() => onChoose(revision)}
                >
                  Roll back…
                </button>
              </span>
            )}
          </li>
        ))}
      </ul>
    </Card>
  );
}
