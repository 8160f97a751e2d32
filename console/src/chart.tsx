import { counted } from '@trunkline/dispatcher/internal/words';
import { useEffect, useRef, useState } from 'preact/hooks';
import uPlot from 'uplot';
import { moment, tick, type Unit, units } from './format.js';
import { latest, type Recording, rangeOf, ranges } from './history.js';
import { onResize } from './resize.js';
import { adjust, type Route } from './route.js';
import type { EventRow, Metric, Points } from './rows.js';
import { Missing } from './status.js';

export interface ChartDefinition {
  readonly title: string;
  readonly unit: Unit;
  /** The lines of the chart. `color` names a CSS variable, and is also the class of the line's legend entry. */
  readonly lines: readonly (readonly [
    metric: Metric,
    label: string,
    color: 'first' | 'second' | 'third' | 'critical',
  ])[];
}

let turn: Promise<unknown> = Promise.resolve();
/** Resolves when it is a chart's turn to draw. One chart per frame keeps frames short. */
function nextTurn(): Promise<unknown> {
  turn = turn.then(() => new Promise(requestAnimationFrame));
  return turn;
}

const themes = matchMedia('(prefers-color-scheme: dark)');
const powers = (base: number, steps: readonly number[]) =>
  [0, 1, 2, 3, 4].flatMap((power) => steps.map((step) => step * base ** power));
/** Tick intervals that give round labels, for the units whose labels are not decimal. */
const increments: Partial<Record<Unit, number[]>> = {
  bytes: powers(1024, [1, 2, 5, 10, 20, 50, 100, 200, 500]),
  ms: [
    ...powers(10, [1, 2, 5]).slice(0, -1),
    ...[1, 2, 5, 10, 30, 60, 360, 1440, 14_400].map((minutes) => minutes * 60_000),
  ],
  count: [...powers(10, [1, 2, 5]), ...powers(10, [1e5, 2e5, 5e5])],
};

/** Tick intervals of the time axis, in seconds. The library's own list has gaps that can leave an axis with one tick. */
const timeIncrements = [5, 10, 15, 30, ...[1, 2, 5, 10, 15, 30, 60, 120, 180, 360, 720].map((minutes) => minutes * 60)];

interface PlotInputs {
  readonly definition: ChartDefinition;
  readonly events: () => readonly EventRow[];
  readonly onHover: (index: number | undefined) => void;
}

function optionsOf(element: HTMLElement, { definition: { unit, lines }, events, onHover }: PlotInputs): uPlot.Options {
  const style = getComputedStyle(element);
  const color = (name: string) => style.getPropertyValue(`--${name}`).trim();
  const axis = { stroke: color('muted'), ticks: { show: false }, font: `11px ${style.fontFamily}` };
  const incrs = increments[unit];
  const markEvents = (plot: uPlot) => {
    const { ctx, bbox } = plot;
    ctx.save();
    ctx.setLineDash([4, 4]);
    ctx.lineWidth = devicePixelRatio;
    for (const { time, severity } of events()) {
      const x = plot.valToPos(time / 1000, 'x', true);
      if (severity === 'info' || !(x >= bbox.left && x <= bbox.left + bbox.width)) continue;
      ctx.strokeStyle = color(severity);
      ctx.stroke(new Path2D(`M${x} ${bbox.top}v${bbox.height}`));
    }
    ctx.restore();
  };
  return {
    width: element.clientWidth,
    height: element.clientHeight,
    legend: { show: false },
    cursor: { y: false, drag: { x: false, y: false }, points: { size: 6 } },
    padding: [10, 26, 0, 0],
    scales: {
      x: { range: (_, min, max) => (max === null ? [null, null] : [Math.min(min, max - 30), max]) },
      y: { range: (_, __, max) => [0, Math.max(unit === 'ms' ? 10 : 2, max * 1.1)] },
    },
    axes: [
      {
        ...axis,
        size: 30,
        gap: 9,
        space: 70,
        incrs: timeIncrements,
        grid: { show: false },
        values: (_, times, __, ___, apart) => times.map((time) => tick(time * 1000, apart * 1000)),
      },
      {
        ...axis,
        size: 64,
        space: 28,
        grid: { stroke: color('line'), width: 1 },
        values: (_, values) => values.map(units[unit]),
        ...(incrs && { incrs }),
      },
    ],
    series: [{}, ...lines.map(([, , name]) => ({ stroke: color(name), width: 1.5, points: { show: false } }))],
    hooks: { draw: [markEvents], setCursor: [({ cursor }) => onHover(cursor.idx ?? undefined)] },
  };
}

interface ChartProps {
  readonly definition: ChartDefinition;
  readonly recording: Recording | undefined;
  /** Warnings and critical events are marked with vertical lines. */
  readonly events: readonly EventRow[] | undefined;
}

/** A time chart. Its legend shows the latest values, or the values under the pointer. */
function Chart(props: ChartProps) {
  const { definition, recording } = props;
  const { title, unit, lines } = definition;
  const place = useRef<HTMLDivElement>(null);
  const plot = useRef<uPlot | undefined>(undefined);
  const [hovered, setHovered] = useState<number | undefined>(undefined);
  const current = useRef(props);
  current.current = props;
  const data = () => {
    const { times = [], metrics = {} } = current.current.recording ?? {};
    return [times, ...lines.map(([metric]) => metrics[metric] ?? [])] as uPlot.AlignedData;
  };
  useEffect(() => {
    const element = place.current!;
    let isWaiting = false;
    const draw = async () => {
      if (isWaiting) return;
      isWaiting = true;
      await nextTurn();
      isWaiting = false;
      if (!element.isConnected) return;
      plot.current?.destroy();
      const inputs = { definition, events: () => current.current.events ?? [], onHover: setHovered };
      plot.current = new uPlot(optionsOf(element, inputs), data(), element);
    };
    const redraw = () => void draw();
    // The observer also fires once at the start, which draws the chart for the first time.
    const end = onResize(element, redraw);
    themes.addEventListener('change', redraw);
    return () => {
      end();
      themes.removeEventListener('change', redraw);
      plot.current?.destroy();
    };
  }, [definition]);
  useEffect(() => plot.current?.setData(data()), [recording]);
  const time = hovered === undefined ? undefined : recording?.times[hovered];
  const shown = (metric: Metric) => {
    const value = time === undefined ? latest(recording, metric) : recording?.metrics[metric]?.[hovered!];
    return value === undefined || value === null ? '–' : units[unit](value);
  };
  const start = (recording?.times[0] ?? Number.POSITIVE_INFINITY) * 1000;
  const marks = (props.events ?? []).filter((event) => event.severity !== 'info' && event.time >= start).length;
  const description = `chart of ${title.toLowerCase()}${marks > 0 ? `, with ${counted(marks, 'event')}` : ''}`;
  return (
    <figure class="card">
      <figcaption>
        <h3>
          {title} {time !== undefined && <span class="quiet">at {moment(time * 1000)}</span>}
        </h3>
        <ul class="legend">
          {lines.map(([metric, label, color]) => (
            <li key={metric} class={color}>
              {label} <b>{shown(metric)}</b>
            </li>
          ))}
        </ul>
      </figcaption>
      <div class="chart" ref={place} role="img" aria-label={description} />
      {recording !== undefined && recording.times.length < 2 && <p class="collecting">Collecting data …</p>}
    </figure>
  );
}

/** A group of charts with buttons that select the time range. */
export function Charts({
  route,
  definitions,
  ...data
}: Omit<ChartProps, 'definition'> & { readonly route: Route; readonly definitions: readonly ChartDefinition[] }) {
  return (
    <section aria-labelledby="history">
      <div class="bar">
        <h2 id="history">History</h2>
        <div class="segments">
          {ranges.map((range) => (
            <button
              type="button"
              key={range}
              aria-pressed={range === rangeOf(route)}
              onClick={() => adjust(route, { range })}
            >
              {range.replace('m', ' min').replace('h', ' h')}
            </button>
          ))}
        </div>
      </div>
      <Missing nodes={data.recording?.missing} />
      <div class="charts">
        {definitions.map((definition) => (
          <Chart key={definition.title} definition={definition} {...data} />
        ))}
      </div>
    </section>
  );
}

/** A small line without axes, for a table cell. */
export function Sparkline({ points = [], label }: { readonly points: Points | undefined; readonly label: string }) {
  const peak = Math.max(0, ...points.map((value) => value ?? 0));
  const line = points
    .flatMap((value, index) => (value === null ? [] : `${index},${(19 - (18 * value) / (peak || 1)).toFixed(1)}`))
    .join(' ');
  return (
    <svg class="spark" viewBox={`0 0 ${Math.max(1, points.length - 1)} 20`} preserveAspectRatio="none" role="img">
      <title>{`${label}, peak ${units.rate(peak)}`}</title>
      <polyline points={line} />
    </svg>
  );
}
