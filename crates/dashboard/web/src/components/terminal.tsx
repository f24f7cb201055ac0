// A shell in xterm.js.

import { FitAddon } from "@xterm/addon-fit";
import { Terminal as Xterm } from "@xterm/xterm";
import type { ComponentChildren } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import type { Shell } from "../api/shell";
import { themeColor } from "../theme";

interface TerminalProps {
  /** Started once. A component with another `key` starts another shell. */
  shell: Shell;
  /** Further controls. */
  children?: ComponentChildren;
}

export function Terminal({ shell, children }: TerminalProps) {
  const element = useRef<HTMLDivElement>(null);
  const [attempt, setAttempt] = useState(0);
  const [ending, setEnding] = useState<string>();
  useEffect(() => {
    setEnding(undefined);
    return element.current ? attach(element.current, shell, setEnding) : undefined;
  }, [attempt]);
  return (
    <section class="card console" aria-label="Terminal">
      <div class="toolbar">
        {children}
        <output class="muted">
          {ending ?? "The shell ends when you leave this tab. Shift+Tab moves the focus out."}
        </output>
        {ending && (
          <button type="button" class="toolbar-end" onClick={() => setAttempt(attempt + 1)}>
            New shell
          </button>
        )}
      </div>
      <div class="terminal-frame">
        <div ref={element} />
      </div>
    </section>
  );
}

/** Connects a new terminal to a shell, and returns the function that closes both. */
function attach(element: HTMLElement, shell: Shell, onEnd: (reason: string) => void): () => void {
  const terminal = new Xterm({
    fontFamily: getComputedStyle(element).fontFamily,
    fontSize: 13,
    lineHeight: 1.2,
    theme: { background: themeColor("console"), foreground: themeColor("console-text") },
    // A program in the container must not make the page open an address.
    linkHandler: { activate: () => {} },
  });
  const fit = new FitAddon();
  terminal.loadAddon(fit);
  terminal.open(element);
  terminal.attachCustomKeyEventHandler((event) => !(event.key === "Tab" && event.shiftKey));
  const observer = new ResizeObserver(() => fit.fit());
  observer.observe(element);

  const controller = new AbortController();
  // A shell outlives its connection, so it is ended with Ctrl-C and Ctrl-D.
  const hangUp = () => terminal.input("\x03\x04");
  addEventListener("pagehide", hangUp);
  const end = (reason: string) => {
    if (controller.signal.aborted) return;
    terminal.options.disableStdin = true;
    onEnd(reason);
  };
  shell(controller.signal, {
    onData: (bytes) => terminal.write(bytes),
    onOpen({ write, resize }) {
      terminal.onData(write);
      terminal.onResize(({ cols, rows }) => resize(cols, rows));
      resize(terminal.cols, terminal.rows);
      terminal.focus();
    },
  }).then(
    () => end("The shell has ended."),
    (error: Error) => end(error.message),
  );
  return () => {
    hangUp();
    removeEventListener("pagehide", hangUp);
    controller.abort();
    observer.disconnect();
    terminal.dispose();
  };
}
