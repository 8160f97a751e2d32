// What each kind of service implies in format 1. Exported contracts rely on these options, and cluster nodes compare a
// hash of them, so a change needs a new format.
import type { Dictionary } from '../../options/json.js';
import { outlineOf } from '../../params/outline.js';
import type { ContractService, Kind } from './schema.js';

/** What answers the requests of a live service. */
export type Supplier = 'provider' | 'source' | 'relay';

/** The options that equal their built-in defaults keep the configuration's `defaults` from contradicting the kind. */
const IMPLIED: Readonly<Record<Kind, Dictionary>> = {
  value: { keep: 'last', retry: true, cache: '0s' },
  events: { serves: 'events', keep: { ring: 100 }, retry: true, cache: '0s', deadline: '0s' },
  table: { keep: 'lastPerKey', cache: '0s' },
  call: { serves: 'calls', keep: 'none', cache: '0s' },
  command: { serves: 'commands', keep: 'none' },
  push: { push: true, keep: { ring: 20 }, linger: '24h' },
  queue: { kind: 'queue' },
};

/** The limit of attempts of a queue that names a dead letter queue. */
export const MAX_DELIVERIES = 10;

/** Whether an edge can obtain a service from a central dispatcher. */
export const canBeRelayed = ({ kind, perUser, authorize }: ContractService): boolean =>
  kind !== 'queue' && kind !== 'command' && perUser !== true && authorize === undefined;

/** Whether the dispatcher enforces the whole schema of the params, because no handler runs the original schema. */
export const enforcesParams = ({ kind }: ContractService, supplier: Supplier): boolean =>
  supplier === 'source' || (kind === 'push' && supplier !== 'relay');

/** Returns the entry of `services` that a definition stands for. */
export function entryOf(service: ContractService, supplier: Supplier, defaults: Dictionary): Dictionary {
  const { kind, params, body: _, defaults: __, public: ___, ...settings } = service;
  const entry: Record<string, unknown> = { kind: 'live', ...IMPLIED[kind], ...settings };
  if (kind === 'queue') return entry;
  if (supplier === 'source' && kind !== 'command') {
    delete entry.serves;
    // A source retries by default, and an explicit `retry` would replace its own backoff.
    if (defaults.retry === undefined) delete entry.retry;
  }
  if (supplier === 'relay' && kind !== 'command') {
    // The central dispatcher applies these. A second cache would double the age of answers, and miss invalidations.
    delete entry.serves;
    delete entry.push;
    Object.assign(entry, { deadline: '0s', cache: '0s' });
  }
  // `checkEnforcedParams` reports a pushed service whose schema could not be exported, with the contract's remedy.
  const isReported = params === true && kind === 'push' && supplier !== 'relay';
  if (params === undefined || isReported) return { ...entry, params: { type: 'object', properties: {} } };
  if (params === true) return entry;
  const checked = enforcesParams(service, supplier) ? params : outlineOf(params);
  return checked === undefined ? entry : { ...entry, params: checked };
}
