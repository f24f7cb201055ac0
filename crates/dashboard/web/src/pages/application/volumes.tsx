// The places where an application keeps data.

import type { VolumeSummary } from "../../../generated/schema";
import type { Application } from "../../api/applications";
import { isShared } from "../../api/transport";
import { type Column, NameLink, Table } from "../../components/table";
import { formatBytes } from "../../format";
import { href } from "../../router";

const KINDS = { volume: "Volume", replicated: "Replicated volume", path: "Path of the host" };

export function Volumes({ application, all }: { application: Application; all: VolumeSummary[] }) {
  const place = application.namespace ? ["cluster", application.namespace] : ["engine"];
  const filesOf = ({ name, kind }: VolumeSummary) =>
    isShared || kind === "path" ? undefined : href("volumes", ...place, name);
  const columns: Column<VolumeSummary>[] = [
    {
      title: "Name",
      value: ({ name }) => name,
      render: (volume) => <NameLink href={filesOf(volume)} name={volume.name} />,
    },
    { title: "Kind", value: ({ kind }) => KINDS[kind] },
    {
      title: "Size",
      width: "150px",
      kind: "number",
      isEssential: true,
      render: ({ size_bytes: bytes }) => typeof bytes === "number" && formatBytes(bytes),
    },
  ];
  return (
    <Table label="Volumes" columns={columns} rows={all} rowKey={({ name }) => name} empty="None." />
  );
}
