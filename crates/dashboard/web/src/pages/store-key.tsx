// One key of the store: its value and its earlier versions.

import { useState } from "preact/hooks";
import { useLive } from "../api/live";
import { decodeBytes, deleteKey, type KeyValue, keyVersions, undoRevision } from "../api/store";
import { type Action, ActionButtons } from "../components/dialog";
import { Card, Page } from "../components/layout";
import { Empty, Loaded } from "../components/states";
import { count } from "../format";
import { NO_STORE } from "./store";

function undo(revision: number): Action {
  return {
    verb: "Undo",
    icon: "undo",
    subject: `revision ${revision}`,
    warning:
      "Every key that this revision wrote gets its earlier value, and a key that it created is deleted. That may be more than this key.",
    done: `Undid revision ${revision}.`,
    run: () => undoRevision(revision),
  };
}

export function KeyPage({ name }: { name: string }) {
  const live = useLive(keyVersions(name));
  // The store cannot be asked when a key was deleted, so only this page's deletion is known.
  const [deletedAt, setDeletedAt] = useState(0);
  const remove: Action = {
    verb: "Delete",
    icon: "delete",
    subject: `key ${name}`,
    warning: "Programs that watch the key see its deletion at once.",
    done: `Deleted key ${name}.`,
    run: async () => setDeletedAt(await deleteKey(name)),
  };
  return (
    <Page
      title={name}
      parent={["Store", "store"]}
      actions={live.data?.[0] && <ActionButtons actions={[remove]} />}
    >
      <Loaded live={live} offline={NO_STORE}>
        {(versions) => {
          if (versions.length > 0) return <Versions versions={versions} />;
          if (!deletedAt)
            return <Empty title="This key does not exist" text="It may have been deleted." />;
          return (
            <Card
              title={`Deleted at revision ${deletedAt}`}
              aside={<ActionButtons actions={[undo(deletedAt)]} />}
            >
              <p class="note">Undo restores the key, until the store is compacted.</p>
            </Card>
          );
        }}
      </Loaded>
    </Page>
  );
}

function Versions({ versions }: { versions: KeyValue[] }) {
  const missing = (versions.at(-1)?.version ?? 1) - 1;
  return (
    <Card title="History">
      <ul class="entries">
        {versions.map(({ mod_revision, version, value }, index) => (
          <li key={mod_revision}>
            <div class="entry-header">
              <strong>Revision {mod_revision}</strong>
              <span class="muted">version {version}</span>
              {index === 0 && <span class="tag">current</span>}
              {index === 0 && <ActionButtons actions={[undo(mod_revision)]} />}
            </div>
            <pre class="value" tabIndex={0}>
              {decodeBytes(value).text || <span class="muted">(empty)</span>}
            </pre>
          </li>
        ))}
        {missing > 0 && <li class="muted">{count(missing, "older version")} not shown.</li>}
      </ul>
    </Card>
  );
}
