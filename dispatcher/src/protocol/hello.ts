import { type Link, type payload, TrunklineError } from '@trunkline/proto/internal';
import type { AuditSubject } from '../access/audit.js';
import type { Authenticator, AuthResult } from '../access/authenticator.js';
import type { Limits } from '../core/limits.js';

/** Returns the audit log subject for a peer that has not authenticated yet. */
export function unauthenticatedSubject({ label }: Link): AuditSubject {
  return { session: 0, name: '', role: '', address: label };
}

/**
 * Rate limits and authenticates a HELLO. The limit per address is checked first, because verifying a token's signature
 * can be expensive. The limit per name is checked after authentication.
 */
export function admit(
  authenticator: Authenticator,
  limits: Limits,
  hello: payload.Hello,
  link: Link,
): AuthResult | Promise<AuthResult> {
  const { token, name, key } = hello;
  // An HTTP call has been counted as a request and a login, and its failed login has a limit of its own.
  if (link.http?.isCall === true) return authenticator.verify(token, name, link.label);
  const by = { subject: unauthenticatedSubject(link) };
  const refused = limits.count('sessions', limits.quotasFor(link.remoteAddress ?? '', ''), by);
  if (refused !== undefined) return refused;
  const counted = (found: AuthResult): AuthResult => {
    if (found instanceof TrunklineError || found.name === '') return found;
    const subject = { ...by.subject, name: found.name, role: found.role.name };
    return limits.count('sessions', limits.quotasFor('', found.name), { subject }) ?? found;
  };
  // Accept a key proof only on an encrypted link. On a plaintext link, an eavesdropper could replay the proof.
  const proof = link.encrypted === true && key.length > 0 ? hello : undefined;
  const found = authenticator.identify(token, name, link.label, proof);
  return found instanceof Promise ? found.then(counted) : counted(found);
}
