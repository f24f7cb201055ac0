// The variables that the server stores for an application. Their values never come back.

import { useState } from "preact/hooks";
import type { VariableSummary } from "../../../generated/schema";
import { type Application, may, requires } from "../../api/applications";
import { submit as submitChange } from "../../api/changes";
import { useLive } from "../../api/live";
import { variables } from "../../api/site";
import { type Action, ActionButtons, begin } from "../../components/dialog";
import { Card } from "../../components/layout";
import { Loaded } from "../../components/states";
import { type Column, Table } from "../../components/table";
import { formatAge } from "../../format";

export function VariablesTab({ application: project }: { application: Application }) {
  const live = useLive(variables(project));
  const [isReleased, setReleased] = useState(true);
  const [draft, setDraft] = useState({ name: "", value: "" });
  const effect = isReleased
    ? `${project.name} is released again, and the containers that use it are replaced. If that fails, the change is undone.`
    : "The change takes effect with the next deployment.";
  const when = isReleased ? "." : ", for the next deployment.";

  const store = (name: string, value: string | null) => {
    const terms = { values: { [name]: value }, no_release: !isReleased };
    return submitChange({ project, change: { set_variables: terms } });
  };
  const submit = (event: Event) => {
    event.preventDefault();
    const exists = live.data?.some(({ name }) => name === draft.name);
    begin({
      verb: "Set",
      icon: "edit",
      subject: `variable ${draft.name}`,
      warning: (exists ? "Its stored value is lost. " : "") + effect,
      done: `Set ${draft.name}${when}`,
      // Only the server knows whether a service uses it.
      quotesServer: isReleased,
      async run() {
        const outcome = await store(draft.name, draft.value);
        setDraft({ name: "", value: "" });
        return outcome;
      },
    });
  };
  const unset = (name: string): Action => ({
    verb: "Unset",
    icon: "delete",
    subject: `variable ${name}`,
    warning: `Its stored value is lost. ${effect}`,
    ...requires(project, "deployer"),
    done: `Unset ${name}${when}`,
    run: () => store(name, null),
  });
  const columns: Column<VariableSummary>[] = [
    { title: "Name", value: ({ name }) => name, render: ({ name }) => <code>{name}</code> },
    { title: "Changed", width: "150px", render: ({ changed }) => formatAge(changed) },
    {
      title: "Actions",
      kind: "actions",
      width: "56px",
      isEssential: true,
      render: ({ name }) => <ActionButtons compact actions={[unset(name)]} />,
    },
  ];

  const mayChange = may(project, "deployer");
  const releaseChoice = mayChange && (
    <label class="toolbar-end">
      <input type="checkbox" checked={isReleased} onChange={() => setReleased(!isReleased)} />
      Release each change at once
    </label>
  );
  return (
    <Loaded live={live}>
      {(rows) => (
        <>
          <Card title="Stored variables" aside={releaseChoice}>
            <Table
              label="Variables"
              columns={columns}
              rows={rows}
              rowKey={({ name }) => name}
              empty="None. Those of the compose file and of .env are not listed."
            />
          </Card>
          {mayChange && (
            <Card title="Set a variable">
              <form class="card-body form" autocomplete="off" onSubmit={submit}>
                <label class="stacked">
                  Name
                  <input
                    required
                    pattern="[A-Za-z_]\w*"
                    title="Letters, digits and underscores, with no digit first"
                    value={draft.name}
                    onInput={(event) => setDraft({ ...draft, name: event.currentTarget.value })}
                  />
                </label>
                <label class="stacked">
                  Value, which is not shown again
                  <textarea
                    class="editor"
                    rows={3}
                    spellcheck={false}
                    value={draft.value}
                    onInput={(event) => setDraft({ ...draft, value: event.currentTarget.value })}
                  />
                </label>
                <div class="actions">
                  <button type="submit">Set variable</button>
                </div>
              </form>
            </Card>
          )}
        </>
      )}
    </Loaded>
  );
}
