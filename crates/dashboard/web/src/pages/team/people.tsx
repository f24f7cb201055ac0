// The site's people: adding, inviting and removing them, and their roles.

import { useState } from "preact/hooks";
import type { Person, Removal, Role } from "../../../generated/schema";
import { useLive } from "../../api/live";
import { describeRole, invite, people, removePerson, savePerson } from "../../api/people";
import { type Action, ActionButtons, begin, showDialog } from "../../components/dialog";
import { Card, Facts, Page } from "../../components/layout";
import { Empty, Loaded, Notice } from "../../components/states";
import { type Column, NameLink, Table } from "../../components/table";
import { count, formatAge } from "../../format";
import { href, navigate } from "../../router";
import { KeysCard, TokensCard } from "./credentials";
import { RoleForm } from "./role-form";

const ADMIN_WARNING = "The site's admin has root's rights on every server.";

function describeMethods({ passkeys, has_provider }: Person): string {
  const methods = [passkeys > 0 && count(passkeys, "passkey"), has_provider && "the provider"];
  return methods.filter(Boolean).join(", ") || "nothing yet";
}

const COLUMNS: Column<Person>[] = [
  {
    title: "Name",
    width: "30%",
    value: ({ name }) => name,
    render: ({ name }) => <NameLink href={href("people", name)} name={name} />,
  },
  { title: "Role", isEssential: true, value: ({ role }) => describeRole(role) },
  { title: "Signs in with", width: "200px", value: describeMethods },
  {
    title: "Signed in",
    width: "120px",
    value: ({ last_seen }) => last_seen ?? "",
    render: ({ last_seen }) => (last_seen ? formatAge(last_seen) : "never"),
  },
];

export function PeoplePage() {
  const live = useLive(people);
  return (
    <Page title="People">
      <Loaded live={live}>
        {(all) => (
          <>
            <div class="card">
              <Table
                label="People"
                columns={COLUMNS}
                rows={all}
                rowKey={({ name }) => name}
                empty="Nobody yet. isopod site expose DOMAIN gives the team a page to sign in to."
              />
            </div>
            <NewPersonCard taken={all.map(({ name }) => name)} />
            <TokensCard />
            <KeysCard />
          </>
        )}
      </Loaded>
    </Page>
  );
}

function NewPersonCard({ taken }: { taken: string[] }) {
  const [name, setName] = useState("");
  const add = (role: Role) =>
    begin({
      verb: "Add",
      icon: "people",
      subject: name,
      warning: role === "admin" ? ADMIN_WARNING : undefined,
      async run() {
        await savePerson(name, role);
        navigate("people", name);
        await showInvitation(name, false);
      },
    });
  return (
    <Card title="Add a person">
      <RoleForm initial={{ member: {} }} verb="Add and invite" onSubmit={add}>
        <label class="stacked">
          Name
          <input
            // The same request would replace that person's role.
            ref={(input) => input?.setCustomValidity(taken.includes(name) ? "It is taken." : "")}
            required
            autocapitalize="none"
            value={name}
            onInput={(event) => setName(event.currentTarget.value.trim())}
          />
        </label>
      </RoleForm>
    </Card>
  );
}

export function PersonPage({ name }: { name: string }) {
  const live = useLive(people);
  const person = live.data?.find((one) => one.name === name);
  const save = (role: Role) =>
    begin({
      verb: "Change",
      icon: "edit",
      subject: `the role of ${name}`,
      warning:
        role === "admin"
          ? ADMIN_WARNING
          : `It becomes: ${describeRole(role)}. Their sessions, tokens and keys follow at once.`,
      done: `Changed the role of ${name}.`,
      run: () => savePerson(name, role, person?.role),
    });
  return (
    <Page
      title={name}
      parent={["People", "people"]}
      actions={person && <ActionButtons actions={actionsOf(name)} />}
    >
      <Loaded live={live}>
        {() =>
          person ? (
            <>
              <Card title="Person">
                <Facts
                  facts={{
                    Role: describeRole(person.role),
                    "Signs in with": describeMethods(person),
                    Added: formatAge(person.created),
                    "Signed in": person.last_seen ? formatAge(person.last_seen) : "never",
                  }}
                />
              </Card>
              <Card title="Role">
                <RoleForm
                  key={JSON.stringify(person.role)}
                  initial={person.role}
                  verb="Change the role"
                  onSubmit={save}
                />
              </Card>
              <TokensCard person={name} />
              <KeysCard person={name} />
            </>
          ) : (
            <Empty icon="search" title="There is no such person" />
          )
        }
      </Loaded>
    </Page>
  );
}

function actionsOf(name: string): Action[] {
  return [
    { verb: "Invite", icon: "people", subject: name, run: () => showInvitation(name, false) },
    {
      verb: "Reset",
      icon: "restart",
      subject: name,
      warning:
        "Their passkeys, sessions, tokens and SSH keys end, and their link to the provider. You get a new invitation for them.",
      isDestructive: true,
      run: () => showInvitation(name, true),
    },
    {
      verb: "Remove",
      icon: "delete",
      subject: name,
      warning: "Their sessions, tokens, keys and open terminals end on every server.",
      async run() {
        const removal = await removePerson(name);
        navigate("people");
        showDialog(`Removed ${name}`, <Secrets removal={removal} />);
      },
    },
  ];
}

async function showInvitation(name: string, reset: boolean): Promise<void> {
  const { url, expires } = await invite(name, reset);
  showDialog(
    `Invitation for ${name}`,
    <div class="form">
      <p class="muted">
        Whoever opens this link first signs in as {name}. It is not shown again, and works until{" "}
        {new Date(expires).toLocaleString()}.
      </p>
      <input
        readOnly
        aria-label="Link"
        value={url}
        onFocus={(event) => event.currentTarget.select()}
      />
    </div>,
  );
}

function Secrets({ removal: { role, secrets, problems } }: { removal: Removal }) {
  const exposed = Object.entries(secrets).filter(([, names]) => names.length > 0);
  return (
    <div class="form">
      {role === "admin" && <p>They had root's rights, and so could read every file.</p>}
      <p class="muted">
        {exposed.length > 0
          ? "They could read these secrets. Change them."
          : "No stored variable was found that they could read."}
      </p>
      {exposed.map(([application, names]) => (
        <p key={application}>
          <strong>{application}</strong>: <code>{names.join(", ")}</code>
        </p>
      ))}
      {problems.length > 0 && <Notice>{problems.join("\n")}</Notice>}
    </div>
  );
}
