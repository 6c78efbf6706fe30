// A time series chart. The legend shows the values under the pointer, or else the latest ones.

import { useEffect, useRef, useState } from "preact/hooks";
import uPlot from "uplot";
import "uplot/dist/uPlot.min.css";
import { useTheme } from "../app/theme";
import { stamp, visible } from "../text/format";

export interface ChartProps {
  title: string;
  /** Unix seconds, ascending. */
  times: number[];
  lines: Record<string, (number | null)[]>;
  format: (value: number) => string;
  /** Whether the y-axis fits the data instead of starting at zero. */
  autoScale?: boolean;
}

const HEIGHT = 150;
const COLOURS = 6;
const SPAN_SECONDS_MIN = 60;

function firstValue(lines: ChartProps["lines"]): number {
  const firsts = Object.values(lines).map((line) => line.findIndex((value) => value !== null));
  return Math.min(...firsts);
}

function optionsOf(element: HTMLElement, lines: number, { format, autoScale }: ChartProps): uPlot.Options {
  const colour = (name: string) => getComputedStyle(element).getPropertyValue(name).trim();
  const font = `11px ${getComputedStyle(element).fontFamily}`;
  const axis = {
    stroke: colour("--faint"),
    font,
    ticks: { show: false },
    grid: { stroke: colour("--line"), width: 1 },
  };
  const series = Array.from({ length: lines }, (_, at) => {
    const stroke = colour(`--series-${at % COLOURS}`);
    return {
      stroke,
      width: 1.5,
      fill: lines === 1 && !autoScale ? `${stroke}14` : undefined,
      points: { show: (plot: uPlot) => autoScale || plot.data[0].length < 3, size: 5, fill: stroke },
    };
  });
  const tick = (at: number, step: number) =>
    stamp(at * 1000).slice(...(step >= 86_400 ? [5, 10] : [11, step < 60 ? 19 : 16]));
  return {
    width: element.clientWidth,
    height: HEIGHT,
    padding: [8, 16, 0, 0],
    legend: { show: false },
    cursor: { y: false, drag: { x: false } },
    scales: {
      x: { range: (_plot, min, max) => [Math.min(min, max - SPAN_SECONDS_MIN), max] },
      y: autoScale ? {} : { range: (_plot, _min, max) => [0, max > 0 ? max * 1.15 : 1] },
    },
    series: [{}, ...series],
    axes: [
      {
        ...axis,
        grid: { show: false },
        size: 24,
        space: 56,
        values: (_plot, times, _at, _space, step) => times.map((at) => tick(at, step)),
      },
      {
        ...axis,
        size: (_plot, labels) => Math.max(62, ...(labels ?? []).map((label) => 16 + 7 * label.length)),
        space: 32,
        values: (_plot, values) => values.map(format),
      },
    ],
  };
}

export function Chart(props: ChartProps) {
  const { title, lines, format } = props;
  const box = useRef<HTMLDivElement>(null);
  const plot = useRef<uPlot | undefined>(undefined);
  const [pointed, setPointed] = useState<number | null | undefined>();
  // Skip leading empty samples so that a new cluster's data fills the chart.
  const start = Math.max(0, firstValue(props.lines));
  const times = props.times.slice(start);
  const values = Object.values(lines).map((line) => line.slice(start));
  const theme = useTheme();
  useEffect(() => {
    const element = box.current;
    if (!element) return;
    const hooks = { setCursor: [({ cursor }: uPlot) => setPointed(cursor.idx)] };
    const made = new uPlot({ ...optionsOf(element, values.length, props), hooks }, [times, ...values], element);
    const sizes = new ResizeObserver(() => made.setSize({ width: element.clientWidth, height: HEIGHT }));
    sizes.observe(element);
    plot.current = made;
    return () => {
      sizes.disconnect();
      made.destroy();
    };
  }, [values.length, theme]);
  useEffect(() => plot.current?.setData([times, ...values]), [props.times, lines]);
  const pointedAt = pointed == null ? undefined : times[pointed];
  return (
    <figure class="chart" aria-label={title}>
      <figcaption>
        <strong>{visible(title)}</strong>
        {pointedAt && <time>{stamp(pointedAt * 1000).slice(5, 19)}</time>}
        {Object.keys(lines).map((name, at) => {
          const line = values[at] ?? [];
          const value = pointed == null ? line.findLast((value) => value !== null) : line[pointed];
          return (
            <span key={name} class="legend">
              <i style={{ background: `var(--series-${at % COLOURS})` }} />
              {name} <b>{value == null ? "–" : format(value)}</b>
            </span>
          );
        })}
      </figcaption>
      <div ref={box} />
    </figure>
  );
}
