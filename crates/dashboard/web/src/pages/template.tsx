// The part of the page Deploy that starts from a template of Coolify or Dokploy.

import { useState } from "preact/hooks";
import { loadTemplate, type Template } from "../api/revisions";
import { Field } from "../components/editor";
import { Notice } from "../components/states";
import { useTask } from "../components/task";

interface ChoiceProps {
  /** The name of the new application. */
  name: string;
  onLoad(template: Template): void;
}

export function TemplateChoice({ name, onLoad }: ChoiceProps) {
  const [choice, setChoice] = useState({ template: "", catalog: "", domain: "" });
  const loading = useTask<void>();
  const field = (label: string, key: keyof typeof choice, placeholder: string) => (
    <Field label={label}>
      <input
        aria-label={label}
        placeholder={placeholder}
        value={choice[key]}
        onInput={({ currentTarget: { value } }) => setChoice({ ...choice, [key]: value.trim() })}
      />
    </Field>
  );
  return (
    <>
      <div class="form-row">
        {field("Template", "template", "ghost")}
        {field("Catalogue", "catalog", "Coolify's and Dokploy's, or a folder or Git URL")}
        {field("Domain", "domain", "blog.example.com")}
      </div>
      {loading.error && <Notice>{loading.error.message}</Notice>}
      <div class="actions">
        <button
          type="button"
          disabled={loading.isRunning || !name || !choice.template}
          onClick={() => loading.run(() => loadTemplate(name, choice).then(onLoad))}
        >
          {loading.isRunning ? "Loading…" : "Load the template"}
        </button>
      </div>
    </>
  );
}

interface DetailsProps {
  template: Template;
  onChange(template: Template): void;
}

/** Shows a loaded template's notes and secrets, and asks for the values that only the user has. */
export function TemplateDetails({ template, onChange }: DetailsProps) {
  const { notes, secrets, required, answers } = template;
  const lines = Object.entries(secrets).map(([name, value]) => `${name}=${value}`);
  return (
    <>
      {notes.length > 0 && <pre class="value">{["Left to you:", ...notes].join("\n")}</pre>}
      {lines.length > 0 && (
        <details>
          <summary>Generated secrets, which the preview stores</summary>
          <pre class="value">{lines.join("\n")}</pre>
        </details>
      )}
      {required.map((name) => (
        <Field key={name} label={name}>
          <input
            aria-label={name}
            required
            autocomplete="off"
            value={answers[name] ?? ""}
            onInput={({ currentTarget: { value } }) =>
              onChange({ ...template, answers: { ...answers, [name]: value } })
            }
          />
        </Field>
      ))}
    </>
  );
}

export function HostAccess({ template: { hostAccess } }: { template: Template }) {
  if (!hostAccess.length)
    return <p class="muted">As loaded, the template has no access to the host.</p>;
  return (
    <Notice>
      <strong>The template's access to the host</strong>
      <ul>
        {hostAccess.map((line) => (
          <li key={line}>{line}</li>
        ))}
      </ul>
    </Notice>
  );
}
