// The operations that run on an application, whoever has submitted them, and the plans of changes.

import type { Operation } from "../../../generated/schema";
import { eventsOf, type Plan, submit, textOf } from "../../api/changes";
import { useLive } from "../../api/live";
import { plainText } from "../../api/logs";
import { operations, type ProjectName } from "../../api/site";
import { type Action, ActionButtons } from "../../components/dialog";
import { Card } from "../../components/layout";
import { Notice } from "../../components/states";
import { formatAge } from "../../format";

export function Activity({ project }: { project: ProjectName }) {
  const all = useLive(operations(project)).data ?? [];
  const running = all.filter(({ verdict, is_dry_run }) => !verdict && !is_dry_run);
  return (
    <>
      {running.map((operation) => (
        <Running key={operation.id} project={project} operation={operation} />
      ))}
    </>
  );
}

function Running({ project, operation }: { project: ProjectName; operation: Operation }) {
  const { command, name, time } = operation.author;
  const text = textOf(useLive(eventsOf(project, operation.id)).data ?? []);
  const sender = `${plainText(`${command} by ${name}`)}, ${formatAge(time)}`;
  return (
    <Card title="Under way" aside={<span class="muted">{sender}</span>}>
      <div class="card-body">
        <pre class="value" ref={(element) => element?.scrollTo(0, element.scrollHeight)}>
          {plainText(text) || "It has printed nothing yet."}
        </pre>
      </div>
    </Card>
  );
}

/** Brings a card into view when it appears. On a phone it may lie below the screen. */
export function reveal(element: HTMLElement | null): void {
  element?.scrollIntoView({ block: "nearest" });
}

/** Shows a plan's steps, and the losses to which carrying it out consents. */
export function Steps({ plan: { text, order } }: { plan: Plan }) {
  return (
    <>
      <pre class="value">{plainText(text) || "Nothing changes."}</pre>
      {order.losses?.map(({ id, text }) => (
        <Notice key={id}>{plainText(text)}</Notice>
      ))}
    </>
  );
}

interface ReturnProps {
  plan: Plan;
  action: Omit<Action, "run" | "icon">;
  onDone(): void;
}

/** Shows the plan of a return to earlier data, with the button that carries it out. */
export function ReturnCard({ plan, action, onDone }: ReturnProps) {
  const losses = plan.order.losses?.map(({ text }) => text) ?? [];
  const whole: Action = {
    ...action,
    icon: "undo",
    warning: plainText([action.warning, ...losses, plan.text].join("\n\n")),
    isDestructive: true,
    run: () => submit(plan.order).finally(onDone),
  };
  return (
    <Card title="Plan" aside={<ActionButtons actions={[whole]} />}>
      <div class="card-body form" ref={reveal}>
        <Steps plan={plan} />
      </div>
    </Card>
  );
}
