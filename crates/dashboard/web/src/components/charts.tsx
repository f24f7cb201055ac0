// CPU and memory charts, drawn by uPlot.

import { useEffect, useRef } from "preact/hooks";
import uPlot from "uplot";
import { type Source, useLive } from "../api/live";
import type { Sample } from "../api/usage";
import { formatBytes, formatPercent } from "../format";
import { themeColor, useTheme } from "../theme";
import { Card } from "./layout";

const HEIGHT_PX = 150;
const MIN_SPAN_SECONDS = 30;

/** The look of one kind of value. */
export interface Scale {
  color: string;
  /** The least value at the top of the axis, so that noise near zero stays flat. */
  floor: number;
  /** The distances between ticks that the axis may use. */
  steps?: number[];
  format(value: number): string;
}

interface Metric extends Scale {
  title: string;
  unit?: string;
  read(sample: Sample): number;
}

export const CPU: Metric = {
  title: "CPU",
  unit: "% of one core",
  color: "accent",
  floor: 0.01,
  read: (sample) => sample.cores,
  format: formatPercent,
};

export const MEMORY: Metric = {
  title: "Memory",
  color: "violet",
  floor: 2 ** 20,
  steps: Array.from({ length: 40 }, (_, power) => 2 ** (power + 10)),
  read: (sample) => sample.memoryBytes,
  format: formatBytes,
};

export function UsageCharts({ source }: { source: Source<Sample[]> }) {
  const { data = [], error } = useLive(source);
  const placeholder = error ? `No metrics: ${error.message}` : "Waiting for the first measurement…";
  const latest = data.at(-1);
  return (
    <div class="columns">
      {[CPU, MEMORY].map((metric) => (
        <Card
          key={metric.title}
          title={metric.title}
          aside={
            latest && (
              <>
                <span class="muted">{metric.unit}</span>
                <output class="reading">{metric.format(metric.read(latest))}</output>
              </>
            )
          }
        >
          <div class="chart">
            {latest ? <Chart metric={metric} samples={data} /> : <p class="muted">{placeholder}</p>}
          </div>
        </Card>
      ))}
    </div>
  );
}

function Chart({ metric, samples }: { metric: Metric; samples: Sample[] }) {
  const data: uPlot.AlignedData = [samples.map(({ time }) => time), samples.map(metric.read)];
  const options = (width: number) => chartOptions(metric, width);
  return <Plot label={`${metric.title} over time`} options={options} data={data} />;
}

interface PlotProps {
  label: string;
  /** It is called again only after a change of the theme. */
  options(width: number): uPlot.Options;
  data: uPlot.AlignedData;
}

/** Draws a chart as wide as its place. */
export function Plot({ label, options, data }: PlotProps) {
  const element = useRef<HTMLDivElement>(null);
  const plot = useRef<uPlot>();
  const theme = useTheme();
  useEffect(() => {
    const parent = element.current;
    if (!parent) return;
    const chart = new uPlot(options(parent.clientWidth), data, parent);
    const observer = new ResizeObserver(() =>
      chart.setSize({ width: parent.clientWidth, height: HEIGHT_PX }),
    );
    observer.observe(parent);
    plot.current = chart;
    return () => {
      observer.disconnect();
      chart.destroy();
    };
  }, [theme]);
  useEffect(() => plot.current?.setData(data));
  return <div ref={element} role="img" aria-label={label} />;
}

export function chartOptions({ color, floor, steps, format }: Scale, width: number): uPlot.Options {
  const axis = {
    stroke: themeColor("muted"),
    font: `11px ${getComputedStyle(document.body).fontFamily}`,
    ticks: { show: false },
  };
  const clock = (seconds: number) => new Date(seconds * 1000).toLocaleTimeString("en-GB");
  const stroke = themeColor(color);
  return {
    width,
    height: HEIGHT_PX,
    padding: [8, 24, 0, 0],
    legend: { show: false },
    cursor: { show: false },
    scales: {
      x: {
        time: false,
        range: ({ data: [times] }) => {
          const end = times[times.length - 1] ?? 0;
          return [Math.min(times[0] ?? 0, end - MIN_SPAN_SECONDS), end];
        },
      },
      y: { range: (_, _min, max) => [0, Math.max(max * 1.2, floor)] },
    },
    axes: [
      {
        ...axis,
        size: 24,
        space: 90,
        incrs: [5, 10, 15, 30, 60, 120],
        grid: { show: false },
        values: (_, ticks) => ticks.map(clock),
      },
      {
        ...axis,
        size: 64,
        space: 26,
        incrs: steps,
        grid: { stroke: themeColor("border"), width: 1 },
        values: (_, ticks) => ticks.map(format),
      },
    ],
    series: [
      {},
      {
        stroke,
        fill: `${stroke}22`,
        width: 2,
        points: { show: ({ data }) => data[0].length === 1 },
      },
    ],
  };
}
