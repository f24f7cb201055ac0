// Modal dialogs, actions that ask first, and the messages that report their results.

import type { ComponentChildren } from "preact";
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import { LossError, Outcome, submit as submitChange } from "../api/changes";
import { refresh } from "../api/live";
import { type Permission, useRights } from "../api/permissions";
import { Icon, type IconName } from "./icon";
import { Notice } from "./states";

const TOAST_MS = 5000;

export interface Action {
  /** Whether the message at its end also has the last step that the server has reported. */
  quotesServer?: boolean;
  /** The label of its button. */
  verb: string;
  icon: IconName;
  /** The thing that it acts on: `container web`. */
  subject: string;
  /** The effect that the user must confirm. An action without one destroys nothing. */
  warning?: string;
  /** Whether it loses data although it is no deletion. */
  isDestructive?: boolean;
  /** Whether the user's role rules it out. It is then not offered. */
  isForbidden?: boolean;
  /** The right that it needs in the cluster. Without that right it is not offered. */
  needs?: Permission;
  /** A number to ask for. */
  amount?: { label: string; initial: number };
  /** The message after success. */
  done?: string;
  run(amount: number): Promise<unknown>;
}

let setDialog: (dialog: ComponentChildren) => void = () => {};
let setToast: (toast: { text: string } | undefined) => void = () => {};

/** Holds the open dialog and the latest message, so that they outlive the row that caused them. */
export function Overlays() {
  const [dialog, updateDialog] = useState<ComponentChildren>(null);
  const [toast, updateToast] = useState<{ text: string }>();
  setDialog = updateDialog;
  setToast = updateToast;
  useEffect(() => {
    const timer = toast && setTimeout(() => setToast(undefined), TOAST_MS);
    return () => clearTimeout(timer);
  }, [toast]);
  return (
    <>
      {dialog}
      <output class="toasts">
        {toast && (
          <span class="toast">
            <Icon name="check" />
            {toast.text}
          </span>
        )}
      </output>
    </>
  );
}

function Dialog({ title, children }: { title: string; children: ComponentChildren }) {
  const element = useRef<HTMLDialogElement>(null);
  useLayoutEffect(() => element.current?.showModal(), []);
  return (
    <dialog ref={element} aria-labelledby="dialog-title" onClose={() => setDialog(null)}>
      <h2 id="dialog-title">{title}</h2>
      {children}
    </dialog>
  );
}

export function showDialog(title: string, content: ComponentChildren): void {
  setDialog(
    <Dialog key={{}} title={title}>
      {content}
      <form method="dialog" class="dialog-buttons">
        <button type="submit">Close</button>
      </form>
    </Dialog>,
  );
}

async function perform(action: Action, amount: number): Promise<void> {
  const result = await action.run(amount).finally(refresh);
  const warnings = result instanceof Outcome ? result.warnings : [];
  const quote = action.quotesServer && result instanceof Outcome ? [result.lastStep] : [];
  if (action.done) setToast({ text: [action.done, ...quote, ...warnings].join(" ") });
}

/** Reports a failure, or asks about the losses for which the server has refused an action. */
function showFailure(action: Action, error: Error): void {
  if (error instanceof LossError) {
    const run = () => submitChange(error.accepted());
    begin({ ...action, warning: error.message, isDestructive: true, amount: undefined, run });
  } else {
    const title = `Cannot ${action.verb.toLowerCase()} ${action.subject}`;
    showDialog(title, <Notice>{error.message}</Notice>);
  }
}

function Confirmation({ action }: { action: Action }) {
  const form = useRef<HTMLFormElement>(null);
  const [isRunning, setRunning] = useState(false);
  const close = () => form.current?.closest("dialog")?.close();
  const submit = (event: Event) => {
    event.preventDefault();
    const amount = form.current?.querySelector("input")?.valueAsNumber ?? 0;
    setRunning(true);
    perform(action, amount).then(close, (error) => showFailure(action, error));
  };
  // The dialog focuses its first control, which must not be the one that destroys.
  return (
    <Dialog title={`${action.verb} ${action.subject}?`}>
      <form ref={form} onSubmit={submit}>
        <p>{action.warning}</p>
        {action.amount && (
          <label class="field">
            {action.amount.label}
            <input
              type="number"
              required
              min={0}
              defaultValue={`${action.amount.initial}`}
              // Typing replaces the offered number, as in prompt().
              onFocus={(event) => event.currentTarget.select()}
            />
          </label>
        )}
        <div class="dialog-buttons">
          <button type="button" onClick={close}>
            {isRunning ? "Close" : "Cancel"}
          </button>
          <button
            type="submit"
            class={action.icon === "delete" || action.isDestructive ? "danger" : "primary"}
            disabled={isRunning}
          >
            {isRunning ? "Working…" : action.verb}
          </button>
        </div>
      </form>
    </Dialog>
  );
}

/** Performs an action, after a question if it has a warning. */
export function begin(action: Action): void {
  if (action.warning) setDialog(<Confirmation key={{}} action={action} />);
  else perform(action, 0).catch((error) => showFailure(action, error));
}

interface ActionButtonsProps {
  actions: Action[];
  /** Shows only the icons, as a table's row does. */
  compact?: boolean;
}

export function ActionButtons({ actions, compact }: ActionButtonsProps) {
  const may = useRights(actions.find(({ needs }) => needs)?.needs?.namespace);
  return (
    <span class="actions">
      {actions
        .filter(({ isForbidden, needs }) => !isForbidden && may(needs))
        .map((action) => (
          <button
            key={action.verb}
            type="button"
            class={`${compact ? "compact" : ""} action-${action.icon}`}
            aria-label={`${action.verb} ${action.subject}`}
            title={compact ? action.verb : undefined}
            onClick={() => begin(action)}
          >
            <Icon name={action.icon} />
            {!compact && action.verb}
          </button>
        ))}
    </span>
  );
}
