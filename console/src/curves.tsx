import { useLayoutEffect, useState } from 'preact/hooks';
import { onResize } from './resize.js';

interface CurvesProps {
  /** The element that contains the boxes to connect. Each box carries its name in a `data-end` attribute. */
  readonly within: { readonly current: HTMLElement | null };
  readonly links: readonly (readonly [from: string, to: string])[];
  /** A string that changes whenever the layout of the boxes changes. A new value makes the connector curves redraw. */
  readonly shape?: string;
}

/**
 * Draws connector curves between boxes from left to right. No curves are drawn when the boxes are stacked vertically.
 */
export function Curves({ within, links, shape = '' }: CurvesProps) {
  const [paths, setPaths] = useState<readonly string[]>([]);
  const drawn = JSON.stringify([links, shape]);
  useLayoutEffect(() => {
    const element = within.current!;
    const measure = () => {
      const frame = element.getBoundingClientRect();
      const places = new Map<string, DOMRect>();
      for (const box of element.querySelectorAll<HTMLElement>('[data-end]')) {
        places.set(box.dataset.end!, box.getBoundingClientRect());
      }
      const curve = ([from, to]: readonly [string, string]) => {
        const [start, end] = [places.get(from), places.get(to)];
        if (start === undefined || end === undefined || start.right > end.left) return [];
        const [x1, y1] = [start.right - frame.left, start.top + start.height / 2 - frame.top].map(Math.round);
        const [x2, y2] = [end.left - frame.left, end.top + end.height / 2 - frame.top].map(Math.round);
        const middle = (x1! + x2!) / 2;
        return [`M${x1} ${y1}C${middle} ${y1} ${middle} ${y2} ${x2} ${y2}`];
      };
      const [ends] = JSON.parse(drawn) as [(readonly [string, string])[]];
      setPaths(ends.flatMap(curve));
    };
    measure();
    return onResize(element, measure);
  }, [within, drawn]);
  return (
    <svg aria-hidden="true">
      {[...new Set(paths)].map((path) => (
        <path key={path} d={path} />
      ))}
    </svg>
  );
}
