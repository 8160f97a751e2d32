import { TrunklineError } from '@trunkline/proto';
import type { Actor } from '../../access/role.js';
import { hex } from '../../core/hex.js';
import { FilteredPurge } from '../../queues/filtered-purge.js';
import type { Queues } from '../../queues/index.js';
import type { AdminContext } from '../context.js';
import { type Fields, type Inputs, invalid } from '../input.js';
import { prioritiesOf } from './queue-lookup.js';
import { roleFilterOf } from './restrictions.js';

/** Duration of one request of a purge in steps, in ms. Short requests stay within the client's timeout. */
const STEP_MS = 500;
/**
 * Maximum number of remembered purges. Above the limit, the least recently continued one is forgotten.
 * @limit Remembered filtered purges | {count} | The least recently continued one fails with `DISCONNECTED`.
 */
const MAX_SCANS = 64;

export const purgeMatchingInputs: Inputs = {
  filter: { description: 'Delete the messages that match this filter.', type: 'string', required: true },
  dryRun: { description: 'Count the messages without deleting them.', type: 'boolean', default: false },
  scan: {
    description:
      'Purge in short steps. Send "" first, and then the "scan" of the previous result until a result has none.',
    type: 'string',
    maxLength: 64,
  },
};

interface PurgeFields {
  readonly code: number;
  readonly filter: string;
  readonly dryRun: boolean;
  readonly scan?: string;
}

interface Scan {
  readonly code: number;
  readonly purge: FilteredPurge;
}

/** Finished purges stay too, because a client repeats its last request after a reconnect. */
const scansOf = new WeakMap<Queues, Map<string, Scan>>();

/** Refuses a `purge` that is meant to spare some messages. */
export function checkFullPurge({ filter, dryRun }: Fields): void {
  if ((filter ?? '') !== '' || (dryRun ?? false) !== false)
    invalid('purge deletes all messages, and takes neither filter nor dryRun: use the action purgeMatching');
}

export async function purgeMatching(dispatcher: AdminContext, given: Fields, actor: Actor): Promise<object> {
  const { code, filter: text, dryRun, scan } = given as unknown as PurgeFields;
  const { queues, core } = dispatcher;
  if (text.trim() === '')
    throw new TrunklineError('FILTER_INVALID', 'the filter is empty: to match all messages, use the filter true');
  const filter = roleFilterOf(dispatcher, actor, text)!;
  const begin = () => new FilteredPurge(queues, prioritiesOf(dispatcher, given), { filter, dryRun });
  if (scan === undefined) return (await begin().step(Number.POSITIVE_INFINITY)).report;

  const scans = scansOf.get(queues) ?? new Map<string, Scan>();
  scansOf.set(queues, scans);
  const known = scan === '' ? { code, purge: begin() } : scans.get(scan);
  // A new purge in its place would also delete the messages that have been stored since the start.
  if (known === undefined) throw new TrunklineError('DISCONNECTED', INTERRUPTED, { retryable: true });
  const { purge } = known;
  if (known.code !== code || purge.terms.dryRun !== dryRun || purge.terms.filter.text !== filter.text)
    invalid("the scan was started with another code, filter or dryRun, or the role's filter has changed");
  const id = scan || hex(core.context.random.bytes(12));
  scans.delete(id);
  scans.set(id, known);
  if (scans.size > MAX_SCANS) scans.delete(scans.keys().next().value!);
  if (scan === '') return { ...purge.report, scan: id };
  const { report, isFinished } = await purge.step(STEP_MS);
  return isFinished ? report : { ...report, scan: id };
}

const INTERRUPTED = `the purge was interrupted by a restart, a takeover or ${MAX_SCANS} newer purges: run it again`;
