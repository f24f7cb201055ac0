// The places where an application keeps data.

import { type Application, belongsTo } from "../../api/applications";
import { watch } from "../../api/cluster";
import { diskUsage, projectOf } from "../../api/engine";
import { type Live, useLive } from "../../api/live";
import type { Claim } from "../../api/objects";
import { isReplicated } from "../../api/replicas";
import { Card } from "../../components/layout";
import { Loaded } from "../../components/states";
import { type Column, NameLink, Table } from "../../components/table";
import { formatBytes } from "../../format";
import { href } from "../../router";

interface Row {
  name: string;
  /** The address of its files. */
  files?: string;
  kind: string;
  size?: string;
}

const COLUMNS: Column<Row>[] = [
  {
    title: "Name",
    value: ({ name }) => name,
    render: ({ name, files }) => <NameLink href={files} name={name} />,
  },
  { title: "Kind", value: ({ kind }) => kind },
  { title: "Size", width: "150px", kind: "number", isEssential: true, render: ({ size }) => size },
];

function useRows(application: Application): Live<Row[]> {
  const { name, namespace, record } = application;
  const usage = useLive(namespace ? undefined : diskUsage);
  const claims = useLive(namespace ? watch<Claim>("PersistentVolumeClaim", namespace) : undefined);
  if (namespace) {
    const toRow = (claim: Claim): Row => {
      const { metadata, status } = claim;
      const phase = (status?.phase ?? "Pending").toLowerCase();
      return {
        name: metadata.name,
        files: href("volumes", "cluster", namespace, metadata.name),
        kind: `${isReplicated(claim) ? "Replicated claim" : "Claim"}, ${phase}`,
        size: status?.capacity?.storage && `${status.capacity.storage} claimed`,
      };
    };
    return { ...claims, data: claims.data?.filter((it) => belongsTo(it, application)).map(toRow) };
  }
  if (!usage.data) return { error: usage.error };

  // An external volume has no label of the project.
  const recorded = record?.inventory.volumes.map((volume) => volume.name) ?? [];
  const volumes = (usage.data.Volumes ?? [])
    .filter((volume) => projectOf(volume) === name || recorded.includes(volume.Name))
    .map(({ Name, UsageData }) => ({
      name: Name,
      files: href("volumes", "engine", Name),
      kind: "Volume",
      size: UsageData && UsageData.Size >= 0 ? formatBytes(UsageData.Size) : undefined,
    }));
  const binds = (record?.inventory.binds ?? [])
    .filter((bind) => bind.is_writable)
    .map(({ source, service }) => ({ name: source, kind: `Bind mount of ${service}` }));
  return { data: [...volumes, ...binds], error: usage.error };
}

export function Volumes({ application }: { application: Application }) {
  return (
    <Card title="Volumes">
      <Loaded live={useRows(application)}>
        {(rows) => (
          <Table
            label="Volumes"
            columns={COLUMNS}
            rows={rows}
            rowKey={({ name, kind }) => name + kind}
            empty="None."
          />
        )}
      </Loaded>
    </Card>
  );
}
