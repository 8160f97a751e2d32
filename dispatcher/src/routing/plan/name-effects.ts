import type { Configuration } from '../configuration.js';
import { type Effect, quoted } from './effect.js';

/** Warns of the service names in roles that now mean other codes, because the permissions move with them. */
export function nameEffects(running: Configuration, next: Configuration): Effect[] {
  const names = new Set(next.namesInRoles);
  if (names.size === 0) return [];
  const [before, after] = [running, next].map(({ services, queues }) => {
    const entries = [...services, ...queues.map(({ name, code }) => ({ name, from: code, to: code }))];
    return entries
      .filter(({ name }) => names.has(name))
      .map(({ name, from, to }) => ({ name, code: from, codes: from === to ? `${from}` : `${from}-${to}` }));
  });
  return after!.flatMap(({ name, code, codes }): Effect[] => {
    const previous = before!.filter((entry) => entry.name === name).map((entry) => entry.codes);
    if (previous.length === 0 || previous.includes(codes)) return [];
    const text = `the name ${quoted(name)} moves from ${previous.join(', ')} to ${codes}, and the roles that use it follow`;
    return [{ kind: 'warning', code, text }];
  });
}
