import { decodeParams, OFFSET, payload, readU32, readU53, TrunklineError, Type } from '@trunkline/proto/internal';
import type { Peer } from '../peers/peer.js';
import type { Registry } from '../streams/registry.js';
import { callerOf } from './code-zero.js';
import type { Admin } from './index.js';

/** Handles INVALIDATE, with which a provider runs the action `invalidate` without being a subscriber. */
export async function answerInvalidate(
  { admin, registry }: { readonly admin: Admin; readonly registry: Registry },
  peer: Peer,
  batch: Uint8Array,
  at: number,
): Promise<void> {
  const { session, core, provider } = peer;
  const code = readU32(batch, at + OFFSET.code);
  const line = readU32(batch, at + OFFSET.line);
  const header = { type: Type.INVALIDATED, code, line, sequence: readU53(batch, at + OFFSET.sequence) };
  const fields = session.decode(payload.invalidation, batch, at);
  if (fields === undefined) return;
  peer.owedReplies++;
  try {
    if (core.stopping) throw new TrunklineError('SHUTTING_DOWN', undefined, { retryable: true });
    const refused = peer.countRequest();
    if (refused !== undefined) throw refused;
    // A session that may provide the service needs none of the admin rights from which it is barred.
    const isDialed = peer.login === undefined;
    const provides = isDialed
      ? provider !== undefined && registry.service(code)?.isStaticFor(provider) === true
      : peer.principal.role.allows('provide', code);
    const caller = provides ? { ...callerOf(peer), barred: undefined } : callerOf(peer);
    const params = fields.all ? undefined : decodeParams(fields.params);
    await admin.ask(caller, { do: 'invalidate', code, params }, { id: fields.id, isTransformed: fields.transformed });
    session.send(header);
  } catch (error) {
    if (!(error instanceof TrunklineError)) throw error;
    const { message, retryable } = error;
    session.send(header, payload.end.encode({ code: error.code, message, retryable }));
  } finally {
    peer.owedReplies--;
  }
}
