// A chart of several series over hours or days, with marks, in which a time can be chosen.

import { useRef } from "preact/hooks";
import type uPlot from "uplot";
import { themeColor } from "../theme";
import { chartOptions, Plot, type Scale } from "./charts";
import { Card } from "./layout";

const COLORS = ["accent", "violet", "busy-fill", "good-fill", "line"];
/** The distances between the ticks of the time axis. */
const TICKS_S = [5, 15, 30, 60, 180, 360, 720, 1440, 2880, 10_080].map((minutes) => minutes * 60);
const DAY_S = 86_400;

export interface Series {
  name: string;
  values: (number | null)[];
  /** A colour of the theme, in place of the next free one. */
  color?: string;
}

export interface Mark {
  time: number;
  label: string;
  color: string;
}

interface PeriodChartProps {
  title: string;
  scale: Scale;
  /** In seconds since 1970, like all times here. */
  times: number[];
  series: Series[];
  marks: Mark[];
  onChoose(time: number): void;
}

export function PeriodChart(props: PeriodChartProps) {
  const { title, times } = props;
  const series = props.series.map((one, index) => ({
    color: COLORS[index % COLORS.length] ?? "line",
    ...one,
  }));
  // The chart outlives this call, and must use the marks of the latest one.
  const latest = useRef(props);
  latest.current = props;

  const options = (width: number): uPlot.Options => {
    const base = chartOptions(props.scale, width);
    const [time, value = {}] = base.axes ?? [];
    const choose = (chart: uPlot, event: MouseEvent) =>
      latest.current.onChoose(chart.posToVal(event.offsetX, "x"));
    return {
      ...base,
      cursor: { y: false, drag: { x: false }, points: { show: false } },
      axes: [
        { ...time, incrs: TICKS_S, values: (_, ticks, __, ___, step) => label(ticks, step) },
        value,
      ],
      series: [
        {},
        ...series.map(({ color }) => ({
          stroke: themeColor(color),
          width: 2,
          points: { size: 4, filter: isolated },
        })),
      ],
      hooks: {
        init: [(chart) => chart.over.addEventListener("click", (event) => choose(chart, event))],
        draw: [(chart) => drawMarks(chart, latest.current.marks)],
      },
    };
  };
  const legend = series.map(({ name, color }) => (
    <span key={name} style={{ "--color": `var(--${color})` }}>
      {name}
    </span>
  ));
  return (
    <Card title={title}>
      <div class="chart">
        <Plot
          key={`${series.map(({ name }) => name)}`}
          label={`${title} over time`}
          options={options}
          data={[times, ...series.map(({ values }) => values)]}
        />
      </div>
      <p class="series-names">{legend}</p>
    </Card>
  );
}

function label(ticks: number[], stepS: number): string[] {
  const parts: Intl.DateTimeFormatOptions =
    stepS >= DAY_S ? { day: "numeric", month: "short" } : { hour: "2-digit", minute: "2-digit" };
  return ticks.map((seconds) => new Date(seconds * 1000).toLocaleString("en-GB", parts));
}

/** Returns the indexes of the values that have no neighbour, and so no line. */
function isolated({ data }: uPlot, series: number): number[] {
  const values = Array.from(data[series] ?? []);
  const isAlone = (index: number) => values[index - 1] == null && values[index + 1] == null;
  return values.flatMap((value, index) => (value != null && isAlone(index) ? [index] : []));
}

function drawMarks(chart: uPlot, marks: Mark[]): void {
  const { ctx, bbox } = chart;
  ctx.save();
  ctx.setLineDash([4, 4]);
  ctx.lineWidth = devicePixelRatio;
  ctx.textAlign = "right";
  ctx.textBaseline = "top";
  // Of labels that would overlap, the latest is drawn.
  let freeUntil = Number.POSITIVE_INFINITY;
  for (const { time, label, color } of [...marks].reverse()) {
    const x = Math.min(chart.valToPos(time, "x", true), bbox.left + bbox.width);
    if (x < bbox.left) continue;
    ctx.strokeStyle = themeColor(color);
    ctx.fillStyle = themeColor(color);
    ctx.beginPath();
    ctx.moveTo(x, bbox.top);
    ctx.lineTo(x, bbox.top + bbox.height);
    ctx.stroke();
    if (x > freeUntil) continue;
    ctx.fillText(label, x - 4, bbox.top);
    freeUntil = x - 4 - ctx.measureText(label).width;
  }
  ctx.restore();
}
