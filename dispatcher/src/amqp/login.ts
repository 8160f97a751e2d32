import { TrunklineError } from '@trunkline/proto';
import { isUndecided } from '../access/authentication-error.js';
import type { Authenticator } from '../access/authenticator.js';
import type { AmqpLogin, AmqpUser } from './connection/connection-settings.js';

/** Default user name and password of RabbitMQ clients. Treated as an anonymous login. */
export const GUEST = 'guest';

/**
 * Authenticates an AMQP client. The login is a configured user's name and password, or has a token as its password.
 * Otherwise `guest`/`guest` is anonymous. Resolves with undefined if authentication fails.
 * @throws TrunklineError LIMIT_EXCEEDED if the password was not checked. Clients do not retry a wrong password.
 * @throws AuthenticationError if a JWT could not be checked.
 */
export async function logIn(authenticator: Authenticator, login: AmqpLogin): Promise<AmqpUser | undefined> {
  const { mechanism, user, password, peer } = login;
  if (mechanism === 'EXTERNAL') {
    const principal = authenticator.identifyCertificate(user, peer);
    return principal instanceof TrunklineError ? undefined : { name: user, principal };
  }
  const known = await authenticator.identifyUser(user, password, login.address ?? peer.replace(/:\d*$/, ''));
  if (known instanceof TrunklineError && known.retryable)
    throw new TrunklineError('LIMIT_EXCEEDED', known.message, { retryable: true });
  if (known !== undefined) return known instanceof TrunklineError ? undefined : { name: user, principal: known };
  const isGuest = user === GUEST && password === GUEST;
  const principal = await authenticator.verify(isGuest ? '' : password, user, peer);
  if (isUndecided(principal)) throw principal;
  if (principal instanceof TrunklineError) return undefined;
  const nameMismatch = principal.by === 'hash' && principal.name !== user;
  if (nameMismatch || (principal.by === 'nothing' && !isGuest)) {
    authenticator.logFailure(new TrunklineError('UNAUTHENTICATED', 'no token has this name and password'), user, peer);
    return undefined;
  }
  authenticator.countAccepted(principal);
  // A client with a JWT may give any user name, so only the token's subject can vouch for the `user_id` of a message.
  return { name: principal.by === 'signature' ? principal.name : user, principal };
}
