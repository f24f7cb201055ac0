// A log that follows its end until the user scrolls up.

import type { ComponentChildren } from "preact";
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { type Source, useLive } from "../api/live";
import type { LogLine } from "../api/logs";
import { Loaded } from "./states";
import { useFilter } from "./table";

interface LogsProps {
  source: Source<LogLine[]> | undefined;
  /** Further controls. */
  children?: ComponentChildren;
}

export function Logs({ source, children }: LogsProps) {
  const live = useLive(source);
  const { field, matches } = useFilter("Filter lines");
  const element = useRef<HTMLDivElement>(null);
  // The lines that were there when the user scrolled up. They stay while they are read.
  const [frozen, setFrozen] = useState<LogLine[]>();
  useLayoutEffect(() => {
    if (!frozen) element.current?.scrollTo(0, element.current.scrollHeight);
  });
  const onScroll = () => {
    const { scrollHeight = 0, scrollTop = 0, clientHeight = 0 } = element.current ?? {};
    setFrozen(scrollHeight - scrollTop - clientHeight < 24 ? undefined : (frozen ?? live.data));
  };
  return (
    <section class="card console" aria-label="Logs">
      <div class="toolbar">
        {field}
        {children}
        <label class="toolbar-end">
          <input
            type="checkbox"
            checked={!frozen}
            onChange={() => setFrozen(frozen ? undefined : live.data)}
          />
          Follow
        </label>
      </div>
      <Loaded live={live}>
        {(lines) => (
          <div
            ref={element}
            class="log"
            role="log"
            aria-live="off"
            tabIndex={0}
            onScroll={onScroll}
          >
            {lines.length === 0 && <span class="muted">No output yet.</span>}
            {(frozen ?? lines)
              .filter(({ text }) => matches(text))
              .map(({ number, text }) => (
                <div key={number}>{text}</div>
              ))}
          </div>
        )}
      </Loaded>
    </section>
  );
}
