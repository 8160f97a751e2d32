import { type Link, type payload, TrunklineError } from '@trunkline/proto';
import type { AuditSubject } from '../access/audit.js';
import type { Authenticator, AuthResult } from '../access/authenticator.js';
import type { Limits } from '../core/limits.js';

/** Somebody who has no session yet, in the audit log. */
export function strangerAt({ label }: Link): AuditSubject {
  return { session: 0, name: '', role: '', address: label };
}

/**
 * Decides on a HELLO. Its address is looked at before its token, whose signature may be expensive to check; the name is known
 * only after that.
 */
export function admit(
  authenticator: Authenticator,
  limits: Limits,
  hello: payload.Hello,
  link: Link,
): AuthResult | Promise<AuthResult> {
  const { token, name, key } = hello;
  const by = { subject: strangerAt(link) };
  const refused = limits.count('sessions', limits.whoIs(link.remoteAddress ?? '', ''), by);
  if (refused !== undefined) return refused;
  const counted = (found: AuthResult): AuthResult => {
    if (found instanceof TrunklineError || found.name === '') return found;
    const subject = { ...by.subject, name: found.name, role: found.role.name };
    return limits.count('sessions', limits.whoIs('', found.name), { subject }) ?? found;
  };
  // elsewhere somebody may have listened, and shows what he has heard
  const shown = link.encrypted === true && key.length > 0 ? hello : undefined;
  const found = authenticator.identify(token, name, link.label, shown);
  return found instanceof Promise ? found.then(counted) : counted(found);
}
