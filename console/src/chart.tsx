import { compactText, exactText } from '@trunkline/dispatcher/words';
import { useEffect, useRef } from 'preact/hooks';
import type uPlot from 'uplot';
import { moment } from './format.js';
import { useSeries } from './history.js';
import { onResize } from './resize.js';

/** The chart library, loaded on first use. */
let library: Promise<typeof uPlot> | undefined;
const load = () => {
  library ??= import('uplot').then((module) => module.default);
  return library;
};

const colour = (name: string) => getComputedStyle(document.documentElement).getPropertyValue(name).trim();
const themes = matchMedia('(prefers-color-scheme: dark)');

function optionsOf(width: number, height: number, small: boolean): uPlot.Options {
  const axis = {
    stroke: colour('--muted'),
    grid: { stroke: colour('--line'), width: 1 },
    ticks: { show: false },
    font: '11px system-ui',
  };
  return {
    width,
    height,
    legend: { show: false },
    cursor: { show: false },
    select: { show: false, left: 0, top: 0, width: 0, height: 0 },
    padding: small ? [2, 0, 2, 0] : [8, 8, 0, 0],
    scales: {
      x: { range: (_, min, max) => [Math.max(max - 600, Math.min(min, max - 60)), max] },
      y: { range: (_, __, max) => [0, Math.max(1, max * 1.1)] },
    },
    axes: small
      ? [{ show: false }, { show: false }]
      : [
          { ...axis, size: 28, space: 90, values: (_, times) => times.map((time) => moment(time * 1000)) },
          { ...axis, size: 52, values: (_, values) => values.map((value) => compactText(value)) },
        ],
    series: [
      {},
      { stroke: colour('--muted'), width: 1, points: { show: false } },
      { stroke: colour('--text'), width: small ? 1 : 1.5, points: { show: false } },
    ],
  };
}

/** Chart of a service's incoming (light) and outgoing (dark) responses per second over the last ten minutes. */
export function ServiceChart({ service, small = false }: { readonly service: string; readonly small?: boolean }) {
  const place = useRef<HTMLElement>(null);
  const chart = useRef<uPlot | undefined>(undefined);
  const series = useSeries(service);
  const data = useRef(series);
  data.current = series;
  useEffect(() => {
    let gone = false;
    const draw = async () => {
      const Plot = await load();
      const element = place.current;
      if (gone || element === null) return;
      chart.current?.destroy();
      const current = data.current;
      const values: uPlot.AlignedData = current ? [current.times, current.in, current.out] : [[], [], []];
      chart.current = new Plot(optionsOf(element.clientWidth, element.clientHeight, small), values, element);
    };
    void draw();
    const redraw = () => void draw();
    const end = onResize(place.current!, redraw);
    themes.addEventListener('change', redraw);
    return () => {
      gone = true;
      end();
      themes.removeEventListener('change', redraw);
      chart.current?.destroy();
    };
  }, [small]);
  useEffect(() => {
    if (series !== undefined) chart.current?.setData([series.times, series.in, series.out]);
  }, [series]);
  const last = series?.out.at(-1) ?? 0;
  const most = series?.out.reduce((a, b) => Math.max(a, b), 0) ?? 0;
  const text = `${exactText(last)} responses per second to subscribers, peak ${exactText(most)} in the last ten minutes`;
  return <figure class={small ? 'spark' : 'chart'} ref={place} aria-label={text} title={text} />;
}
