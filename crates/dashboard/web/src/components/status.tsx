// Health badges, and the findings of `isopod explain` beside them.

import { commandTarget } from "../api/cluster";
import { type Live, poll, useLive } from "../api/live";
import { plainText } from "../api/logs";
import type { Reference } from "../api/objects";
import type { Finding } from "../api/status";
import { commandJson } from "../api/transport";
import { type Health, isUnhealthy } from "../health";
import { showDialog } from "./dialog";
import { Notice } from "./states";

interface StatusProps {
  health: Health;
  /** The object to explain if it is unhealthy. */
  of?: Reference;
}

export function Status({ health, of }: StatusProps) {
  return (
    <span class="status">
      <span class={`badge ${health.tone}`}>{health.label}</span>
      {of && isUnhealthy(health) && <WhyButton of={of} />}
    </span>
  );
}

export function WhyButton({ of }: { of: Reference }) {
  const name = `${of.kind.toLowerCase()} ${of.name}`;
  const explain = () => showDialog(`Why ${name} is unhealthy`, <Explanation of={of} />);
  return (
    <button type="button" class="link" aria-label={`Why? Explain ${name}`} onClick={explain}>
      Why?
    </button>
  );
}

/** A new `round` discards the findings of the earlier one. */
export function Explanation({ of, round = 0 }: { of: Reference; round?: number }) {
  const invocation = { command: "explain", ...commandTarget(of) };
  const live = useLive(
    poll(JSON.stringify([invocation, round]), 10_000, (signal) =>
      commandJson<Finding[]>(invocation, signal),
    ),
  );
  return <Findings live={live} subject={invocation.operands[0]} />;
}

/** A finding names its object, unless that is `subject`. */
export function Findings({ live, subject }: { live: Live<Finding[]>; subject?: string }) {
  const { data, error } = live;
  if (error) return <p class="finding muted">isopod explain failed: {error.message}</p>;
  if (!data) return <p class="finding muted">Looking for the cause…</p>;
  if (data.length === 0) return <p class="finding muted">isopod explain finds no problem.</p>;
  return (
    <>
      {data.map(({ object, problem, advice, log }) => (
        <div key={object + problem} class="finding">
          <p>
            {object !== subject && <strong>{object}: </strong>}
            <WithCode text={plainText(problem)} />
          </p>
          {log?.length ? <pre class="value">{log.map(plainText).join("\n")}</pre> : null}
          <p class="muted">
            <WithCode text={advice} />
          </p>
        </div>
      ))}
    </>
  );
}

/** Explains an unhealthy object at the top of its page. */
export function Diagnosis({ health, of }: Required<StatusProps>) {
  return isUnhealthy(health) ? (
    <Notice>
      <Explanation of={of} />
    </Notice>
  ) : null;
}

/** Sets the parts between backquotes as code. */
function WithCode({ text }: { text: string }) {
  const parts = text.split(/`([^`]+)`/);
  return <>{parts.map((part, index) => (index % 2 ? <code key={part}>{part}</code> : part))}</>;
}
