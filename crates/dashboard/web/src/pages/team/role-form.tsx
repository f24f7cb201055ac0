// The form that chooses a person's role for each application.

import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";
import type { Role } from "../../../generated/schema";
import { useLive } from "../../api/live";
import { applicationList, type Grant, grantsOf, LEVELS } from "../../api/people";

interface RoleFormProps {
  initial: Role;
  /** The label of its button. */
  verb: string;
  onSubmit(role: Role): void;
  /** Further fields, which come first. */
  children?: ComponentChildren;
}

export function RoleForm({ initial, verb, onSubmit, children }: RoleFormProps) {
  const [isAdmin, setAdmin] = useState(initial === "admin");
  const [grants, setGrants] = useState(grantsOf(initial));
  const applications = useLive(applicationList).data?.applications ?? [];
  // A preview has the roles of its application, and a fork is only for the site's admins.
  const names = applications.filter((it) => !it.preview_of && !it.fork).map(({ name }) => name);

  const submit = (event: Event) => {
    event.preventDefault();
    const named = grants.filter(([name]) => name !== "");
    onSubmit(isAdmin ? "admin" : { member: Object.fromEntries(named) });
  };
  // There is always an empty row, for one more application.
  const rows: Grant[] = grants.at(-1)?.[0] === "" ? grants : [...grants, ["", "viewer"]];
  const isRepeated = (name: string, index: number) =>
    name !== "" && rows.findIndex(([other]) => other === name) < index;
  return (
    <form class="card-body form" autocomplete="off" onSubmit={submit}>
      {children}
      <label>
        <input type="checkbox" checked={isAdmin} onChange={() => setAdmin(!isAdmin)} /> The site's
        admin, with root's rights on its servers
      </label>
      {!isAdmin && (
        <>
          {rows.map(([name, level], index) => (
            <div key={index} class="grant">
              <input
                ref={(input) =>
                  input?.setCustomValidity(isRepeated(name, index) ? "It has a role above." : "")
                }
                aria-label={`Application ${index + 1}`}
                placeholder="Application"
                list="applications"
                autocapitalize="none"
                value={name}
                onInput={({ currentTarget }) =>
                  setGrants(rows.with(index, [currentTarget.value.trim(), level]))
                }
              />
              <select
                aria-label={`Role ${index + 1}`}
                value={level}
                onChange={({ currentTarget }) =>
                  setGrants(rows.with(index, [name, currentTarget.value as Grant[1]]))
                }
              >
                {LEVELS.map((one) => (
                  <option key={one}>{one}</option>
                ))}
              </select>
            </div>
          ))}
          <datalist id="applications">
            {[...new Set(names)].map((name) => (
              <option key={name} value={name} />
            ))}
          </datalist>
          <p class="muted">
            A viewer sees no secret. A deployer also releases, and so can read the secrets. An admin
            also opens terminals, returns to checkpoints and removes the application. Clear a name
            to take its role away.
          </p>
        </>
      )}
      <div class="actions">
        <button type="submit">{verb}</button>
      </div>
    </form>
  );
}
