// The bodies to which providers have stated that they conform (PROTOCOL.md §51).
import type { Session } from '@trunkline/proto/internal';
import type { Provider } from './provider.js';

/** The body IDs of each session, by service code. */
export const statedBodies = new WeakMap<Session, Map<number, number>>();

export const OTHER_BODY = 'the source runner has another body than the dispatcher; give both the same contract';

/** Whether a runner would remove fields that the body with this ID declares. */
export function hasOtherBody({ runsSources, session }: Provider, code: number, id: number | undefined): boolean {
  if (id === undefined || !runsSources || session === undefined) return false;
  return (statedBodies.get(session)?.get(code) ?? id) !== id;
}
