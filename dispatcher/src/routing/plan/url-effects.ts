import type { Configuration } from '../configuration.js';
import { type Effect, labelOf, quoted } from './effect.js';

/** Warns of renamed services and queues, because HTTP clients may have the previous name in their URLs. */
export function urlEffects(running: Configuration, next: Configuration): Effect[] {
  if (running.http === undefined) return [];
  const servicesOf = ({ services }: Configuration) =>
    services.filter(({ from, to }) => from === to).map(({ from, name }) => ({ code: from, name }));
  return [
    ...renames('service', servicesOf(running), servicesOf(next)),
    ...renames('queue', running.queues, next.queues),
  ];
}

type Entries = readonly { readonly code: number; readonly name: string }[];

function renames(noun: string, before: Entries, after: Entries): Effect[] {
  const names = new Map(after.map(({ code, name }) => [code, name]));
  return before
    .filter(({ code, name }) => name !== String(code) && names.has(code) && names.get(code) !== name)
    .map(({ code, name }) => ({
      kind: 'warning',
      code,
      text: `${noun} ${labelOf(name, code)}: URLs with the name ${quoted(name)} no longer reach it; use ${quoted(names.get(code)!)}`,
    }));
}
