// Answers HEAD for a stream without subscribing, because a subscription would start a provider or take a group's messages.
import { payload, TrunklineError } from '@trunkline/proto/internal';
import type { AdminContext } from '../../admin/context.js';
import type { Peer, Refusal } from '../../peers/peer.js';
import { ClientAdmission, unknownService } from '../../protocol/admission.js';
import { Parked } from '../../streams/authorization/parked.js';
import { checkKind } from '../../streams/commands/commands.js';

/**
 * How long HEAD waits for an authorizer, in ms.
 * @limit Wait of a `HEAD` request for an authorizer | {ms} | `NOT_PROVIDED`
 */
const MAX_WAIT = 5000;

export interface HeadRequest {
  readonly peer: Peer;
  readonly code: number;
  /** The REQUEST that GET would send. */
  readonly message: Uint8Array;
  /** Called with the error with which the dispatcher would refuse the request, if any. */
  answer(error?: TrunklineError): void;
}

/** @param parkedAt When the request arrived, if it has waited for an authorizer since. */
export function checkHead(dispatcher: AdminContext, head: HeadRequest, parkedAt?: number): void {
  const { core, registry } = dispatcher;
  const { peer, code, message, answer } = head;
  try {
    const service = registry.service(code);
    if (service === undefined) throw unknownService(code);
    checkKind(peer, service, false);
    const admission = new ClientAdmission(core, { maxSubscriptions: 1 });
    const fields = payload.readPayload(payload.keyedRequest, message, 0);
    fields.key = admission.streamParams(service, fields, peer, code);
    admission.admit(peer, service, code, fields);
    admission.laneOptions(peer, service, fields, code);
    const gate = service.protection === undefined ? undefined : registry.gates.gateFor(peer, service, fields.key);
    if (gate?.admits(peer, code, parkedAt === undefined) === false) {
      const since = parkedAt ?? core.now();
      const retry = () => checkHead(dispatcher, head, since);
      const refuse = (refusal: Refusal) => answer(new TrunklineError(refusal.code, refusal.message, refusal));
      new Parked(gate, { peer, code, request: 1, params: fields.key, since, maxWait: MAX_WAIT, retry, refuse });
      return;
    }
  } catch (error) {
    if (!(error instanceof TrunklineError)) throw error;
    answer(error);
    return;
  }
  answer();
}
