// Changed fields, with their values before and after.

export interface FieldChange {
  field: string;
  /** Undefined if the field did not exist. */
  before?: string;
  after?: string;
}

export function Changes({ changes }: { changes: FieldChange[] }) {
  return (
    <ul class="changes">
      {changes.map(({ field, before, after }) => (
        <li key={field}>
          <span class="muted">{field}</span>
          {before !== undefined && <del>{before}</del>}
          {after !== undefined && <ins>{after}</ins>}
        </li>
      ))}
    </ul>
  );
}
