// A text editor, and the difference between two texts.

import type { ComponentChildren } from "preact";

/** The unchanged lines that are shown around a change. */
const CONTEXT_LINES = 3;
/** Beyond this many pairs of changed lines, the whole span is shown as replaced. */
const MAX_CELLS = 4_000_000;

interface EditorProps {
  label: string;
  text: string;
  placeholder?: string;
  onInput(text: string): void;
}

export function Editor({ label, text, placeholder, onInput }: EditorProps) {
  return (
    <textarea
      class="editor"
      aria-label={label}
      spellcheck={false}
      wrap="off"
      rows={Math.min(Math.max(text.split("\n").length + 1, 10), 28)}
      placeholder={placeholder}
      value={text}
      onInput={(event) => onInput(event.currentTarget.value)}
    />
  );
}

type Line = [sign: " " | "-" | "+", text: string];

/** Compares lines by their longest common subsequence. */
function compare(before: string[], after: string[]): Line[] {
  const width = after.length + 1;
  if (before.length * width > MAX_CELLS) {
    return [...before.map((text): Line => ["-", text]), ...after.map((text): Line => ["+", text])];
  }
  const common = new Uint16Array((before.length + 1) * width);
  const at = (i: number, j: number) => common[i * width + j] ?? 0;
  for (let i = before.length - 1; i >= 0; i--) {
    for (let j = after.length - 1; j >= 0; j--) {
      const skipped = Math.max(at(i + 1, j), at(i, j + 1));
      common[i * width + j] = before[i] === after[j] ? at(i + 1, j + 1) + 1 : skipped;
    }
  }

  const lines: Line[] = [];
  for (let [i, j] = [0, 0]; i < before.length || j < after.length; ) {
    if (before[i] === after[j]) {
      lines.push([" ", before[i++] ?? ""]);
      j++;
    } else if (j === after.length || (i < before.length && at(i + 1, j) >= at(i, j + 1))) {
      lines.push(["-", before[i++] ?? ""]);
    } else {
      lines.push(["+", after[j++] ?? ""]);
    }
  }
  return lines;
}

export function Diff({ before, after }: { before: string; after: string }) {
  const split = (text: string) => (text ? text.trimEnd().split("\n") : []);
  const lines = compare(split(before), split(after));
  if (lines.every(([sign]) => sign === " ")) return <p class="muted">The text is unchanged.</p>;

  const isShown = (index: number) =>
    lines
      .slice(Math.max(index - CONTEXT_LINES, 0), index + CONTEXT_LINES + 1)
      .some(([sign]) => sign !== " ");
  const draw = ([sign, text]: Line, index: number) => {
    if (sign === "-") return <del key={index}>{text}</del>;
    if (sign === "+") return <ins key={index}>{text}</ins>;
    if (isShown(index)) return <span key={index}>{text}</span>;
    return isShown(index - 1) && <span key={index}>⋯</span>;
  };
  return <div class="changes diff">{lines.map(draw)}</div>;
}

export function Field({ label, children }: { label: string; children: ComponentChildren }) {
  return (
    <div class="stacked">
      <span aria-hidden="true">{label}</span>
      {children}
    </div>
  );
}
