import { TrunklineError } from '@trunkline/proto';
import type { Principal } from '../access/access.js';
import type { AuditSubject } from '../access/audit.js';
import { isUndecided } from '../access/authentication-error.js';
import type { Core } from '../core/core.js';
import type { Limits } from '../core/limits.js';
import { refuseSession } from '../protocol/user-limits.js';
import { AmqpError } from './codec/reply.js';
import type { AmqpLogin, AmqpUser } from './connection/connection-settings.js';

/**
 * Counts an AMQP login as a new session. The limit per address is checked first, because verifying a password or a
 * signature can be expensive. The limit per name is checked after authentication.
 * @throws AmqpError CONNECTION_FORCED, which clients retry, whereas many treat ACCESS_REFUSED as a wrong password.
 */
export async function limitLogin(
  limits: Limits,
  { peer }: AmqpLogin,
  logIn: () => Promise<AmqpUser | undefined>,
): Promise<AmqpUser | undefined> {
  const count = (address: string, subject: AuditSubject) => {
    const refused = limits.count('sessions', limits.quotasFor(address, subject.name), { subject });
    if (refused !== undefined) throw new AmqpError('CONNECTION_FORCED', `${refused.message}: retry later`);
  };
  count(addressOf(peer), { session: 0, name: '', role: '', address: peer });
  const user = await logIn().catch((error) => {
    if (isUndecided(error)) throw new AmqpError('CONNECTION_FORCED', error.message);
    if (!(error instanceof TrunklineError && error.code === 'LIMIT_EXCEEDED')) throw error;
    limits.exceeded('sessions', { session: 0, name: '', role: '', address: peer }, error.message);
    throw new AmqpError('CONNECTION_FORCED', error.message);
  });
  if (user !== undefined) {
    const { name, role } = user.principal;
    count('', { session: 0, name, role: role.name, address: peer });
  }
  return user;
}

/** Implements `AmqpSettings.countSession`. */
export function countSession(core: Core, principal: Principal, peer: string): () => void {
  const address = addressOf(peer);
  const refused = refuseSession(core, principal, { address, label: peer });
  if (refused !== undefined) throw new AmqpError('CONNECTION_FORCED', refused.message);
  const user = core.users.find(principal, address);
  const uncount = () => {
    if (user.sessions.delete(uncount)) user.release();
  };
  user.opened(uncount);
  return uncount;
}

const addressOf = (peer: string) => peer.slice(0, peer.lastIndexOf(':'));
