// The parts of an event in which an allowance's cause can occur.
import type { Entry, EntryOf, Ledger } from './ledger.js';

export type Windows = (event: EntryOf<'event'>, ledger: Ledger) => readonly { from: number; to: number }[];

/** Returns the time of the subject's next entry of a type. Without one, the window ends at once. */
const next = (ledger: Ledger, entry: Entry, type: Entry['type']): number =>
  ledger.history(entry).find((each) => each.type === type && each.at >= entry.at)?.at ?? entry.at;

/** From the event's first step to its last, without the recovery. */
export const wholeEvent: Windows = (event, ledger) => [{ from: event.at, to: next(ledger, event, 'finished') }];

/** From the event's first step to the next event. */
export const always: Windows = ({ at }) => [{ from: at, to: Infinity }];

const fromSignalTo =
  (end: 'exited' | 'ready') =>
  (machine: RegExp): Windows =>
  (event, ledger) =>
    ledger
      .all('stopping')
      .filter(({ id, at }) => machine.test(id) && ledger.eventAt(at) === event)
      .map((signal) => ({ from: signal.at, to: next(ledger, signal, end) }));

export const whileStopping = fromSignalTo('exited');
export const whileDown = fromSignalTo('ready');

/** From the signal to the last machine until the first one is ready again. */
export const whileAllDown =
  (machine: RegExp): Windows =>
  (event, ledger) => {
    const each = whileDown(machine)(event, ledger);
    const [from, to] = [Math.max(...each.map(({ from }) => from)), Math.min(...each.map(({ to }) => to))];
    return each.length > 0 && from <= to ? [{ from, to }] : [];
  };
