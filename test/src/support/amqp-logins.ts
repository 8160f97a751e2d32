import type { SessionContext } from '@trunkline/proto/internal';
import { ANYBODY } from '../../../dispatcher/dist/access/access.js';
import { AuditTrail } from '../../../dispatcher/dist/access/audit.js';
import { LivePrincipals } from '../../../dispatcher/dist/access/live-principals.js';
import type { AmqpSettings } from '../../../dispatcher/dist/amqp/connection/connection-settings.js';

/** AMQP settings that accept every login with full access. */
export function openLogins(
  context: SessionContext,
  date: () => number,
): Pick<AmqpSettings, 'context' | 'principals' | 'audit' | 'logIn'> {
  return {
    context,
    principals: new LivePrincipals({ context, date }),
    audit: new AuditTrail(date),
    logIn: async () => ({ name: 'guest', principal: ANYBODY }),
  };
}
