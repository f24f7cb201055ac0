// The frame of a page: its heading, tabs, cards and lists of facts.

import { type ComponentChildren, Fragment } from "preact";
import { useEffect } from "preact/hooks";
import { count } from "../format";
import { href } from "../router";

interface PageProps {
  title: string;
  /** The list that a detail page belongs to: its title and its route. */
  parent?: [string, string];
  summary?: ComponentChildren;
  badge?: ComponentChildren;
  actions?: ComponentChildren;
  children: ComponentChildren;
}

export function Page({ title, parent, summary, badge, actions, children }: PageProps) {
  useEffect(() => {
    document.title = `${title} · isopod`;
  }, [title]);
  return (
    <>
      <header class="page-header">
        <div class="page-title">
          {parent && (
            <a class="parent" href={href(parent[1])}>
              {parent[0]}
            </a>
          )}
          <h1>{title}</h1>
          {badge}
        </div>
        <div class="actions">{actions}</div>
        <p class="summary">{summary}</p>
      </header>
      {children}
    </>
  );
}

interface TabsProps {
  /** The address of the first tab. The others append their name in lower case. */
  base: string;
  names: string[];
  current: string | undefined;
}

export function Tabs({ base, names, current }: TabsProps) {
  return (
    <nav class="tabs" aria-label="Views">
      {names.map((name, index) => {
        const segment = index === 0 ? undefined : name.toLowerCase();
        const address = segment ? `${base}/${segment}` : base;
        return (
          <a key={name} href={address} aria-current={segment === current ? "page" : undefined}>
            {name}
          </a>
        );
      })}
    </nav>
  );
}

interface CardProps {
  title: string;
  aside?: ComponentChildren;
  children: ComponentChildren;
}

export function Card({ title, aside, children }: CardProps) {
  return (
    <section class="card" aria-label={title}>
      <header class="card-header">
        <h2>{title}</h2>
        {aside}
      </header>
      {children}
    </section>
  );
}

/** Lists names and values, and leaves out the empty ones. */
export function Facts({ facts }: { facts: Record<string, ComponentChildren> }) {
  const present = Object.entries(facts).filter(([, value]) => value || value === 0);
  return (
    <dl class="facts">
      {present.map(([name, value]) => (
        <Fragment key={name}>
          <dt>{name}</dt>
          <dd>{value}</dd>
        </Fragment>
      ))}
    </dl>
  );
}

export function Labels({ labels }: { labels: Record<string, string> | null | undefined }) {
  const pairs = Object.entries(labels ?? {});
  const generated = pairs.filter(([name]) => name.startsWith("com.docker.compose."));
  return (
    <Card title="Labels">
      {pairs.length === 0 && <p class="note">None.</p>}
      <LabelList pairs={pairs.filter((pair) => !generated.includes(pair))} />
      {generated.length > 0 && (
        <details>
          <summary class="note">{count(generated.length, "label")} from Compose</summary>
          <LabelList pairs={generated} />
        </details>
      )}
    </Card>
  );
}

function LabelList({ pairs }: { pairs: [string, string][] }) {
  return (
    <ul class="labels">
      {pairs.map(([name, value]) => (
        <li key={name}>
          <span class="muted">{name}=</span>
          {value}
        </li>
      ))}
    </ul>
  );
}

export function Meter({ fraction, label }: { fraction: number; label: string }) {
  return (
    <span class="meter">
      <span class="meter-track">
        <span style={{ width: `${Math.min(fraction, 1) * 100}%` }} />
      </span>
      {label}
    </span>
  );
}
