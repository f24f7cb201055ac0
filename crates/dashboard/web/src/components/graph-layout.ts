// Places the vertices of a graph in columns. Each connected group gets rows of its own.

export interface Vertex {
  id: string;
  column: number;
}

/** The ids of the vertices on the left and on the right. */
export type Edge = [string, string];

/** The gap between groups, in rows. */
const GROUP_GAP = 0.25;

/** Returns the row of each vertex, which may be a fraction. */
export function assignRows(vertices: Vertex[], edges: Edge[]): Map<string, number> {
  const neighbours = new Map(vertices.map(({ id }) => [id, [] as string[]]));
  for (const [from, to] of edges) {
    neighbours.get(from)?.push(to);
    neighbours.get(to)?.push(from);
  }
  const columnOf = new Map(vertices.map(({ id, column }) => [id, column]));
  const rows = new Map<string, number>();
  let top = 0;
  for (const { id } of vertices) {
    if (rows.has(id)) continue;
    // Breadth-first order keeps the neighbours of a vertex together, so that few edges cross.
    const group = new Set([id]);
    const columns = new Map<number | undefined, string[]>();
    for (const member of group) {
      const column = columnOf.get(member);
      columns.set(column, [...(columns.get(column) ?? []), member]);
      for (const neighbour of neighbours.get(member) ?? []) group.add(neighbour);
    }
    const height = Math.max(...[...columns.values()].map((column) => column.length));
    for (const column of columns.values()) {
      const offset = top + (height - column.length) / 2;
      for (const [index, member] of column.entries()) rows.set(member, offset + index);
    }
    top += height + GROUP_GAP;
  }
  return rows;
}

/** Returns each vertex's column: the length of the longest path that leads to it. */
export function assignColumns(edges: Edge[]): Map<string, number> {
  const columns = new Map<string, number>();
  // No path is longer than the number of edges, so a cycle cannot make this endless.
  for (let round = 0, hasChanged = true; hasChanged && round < edges.length; round++) {
    hasChanged = false;
    for (const [from, to] of edges) {
      const least = (columns.get(from) ?? 0) + 1;
      if ((columns.get(to) ?? 0) >= least) continue;
      columns.set(to, least);
      hasChanged = true;
    }
  }
  return columns;
}
