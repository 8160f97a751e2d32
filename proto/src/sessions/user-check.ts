import { TrunklineError } from '../errors.js';

/**
 * Compares a user that the dispatcher reports with the client's user so far (PROTOCOL.md §52). Returns the error with
 * which the client must close, if any.
 * @param token The token for which the user is reported. Undefined if the session's credentials have been renamed.
 * @internal
 */
export type UserCheck = (user: string, token?: string) => TrunklineError | undefined;

/**
 * Whether unchanged credentials belong to another user after a change of the configuration. Gaining or losing a name
 * does not count, because only named users have data of their own.
 * @internal
 */
export const isRenamedUser = (before: string, after: string): boolean =>
  before !== after && before.includes(':') && after.includes(':');

/**
 * Returns the check for one client, which all of its connections share.
 * @internal
 */
export function createUserCheck(): UserCheck {
  let known = '';
  let knownToken = '';
  return (user, token = knownToken) => {
    if (user === '') return undefined;
    if (known !== '' && (token === knownToken ? isRenamedUser(known, user) : user !== known)) {
      const advice =
        known.startsWith('claims-') && user.startsWith('claims-')
          ? 'If both JWTs are of one user, set "access.jwt.user" to the claim that names the user'
          : 'Create a new client for each user, and keep the name of a token that you rotate';
      // The previous user is not named, because the next one may see this message.
      return TrunklineError.ofCall(
        'UNAUTHENTICATED',
        `the client has closed, because its user has changed to ${user}. ${advice}`,
      );
    }
    known = user;
    knownToken = token;
    return undefined;
  };
}
