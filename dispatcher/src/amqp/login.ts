import { type Log, TrunklineError } from '@trunkline/proto';
import type { Principal } from '../access/access.js';
import type { Authenticator, AuthResult } from '../access/authenticator.js';
import type { AllowedVirtualHost } from '../access/role.js';
import { Pattern } from '../filters/pattern.js';
import type { VirtualHostRight } from './broker/ports.js';
import type { AmqpLogin, AmqpUser } from './connection/connection-settings.js';

/** Default user name and password of RabbitMQ clients. Treated as an anonymous login. */
const GUEST = 'guest';

/**
 * Authenticates an AMQP client. The password is a token, and the user name must be that token's name. The login
 * `guest`/`guest` is anonymous. Resolves with undefined if authentication fails.
 */
export async function logIn(
  authenticator: Authenticator,
  log: Log,
  login: AmqpLogin,
): Promise<AuthenticatedUser | undefined> {
  const { mechanism, user, password, peer } = login;
  if (mechanism === 'EXTERNAL') return userOf(authenticator, user, authenticator.identifyCertificate(user, peer));
  const isGuest = user === GUEST && password === GUEST;
  const principal = await authenticator.identify(isGuest ? '' : password, user, peer);
  if (principal instanceof TrunklineError) return undefined;
  const nameMismatch = principal.by === 'hash' && principal.name !== user;
  if (nameMismatch || (principal.by === 'nothing' && !isGuest)) {
    log.warn({ user, peer }, 'AMQP login rejected: no token has this name and password');
    return undefined;
  }
  return userOf(authenticator, user, principal);
}

function userOf(authenticator: Authenticator, name: string, found: AuthResult): AuthenticatedUser | undefined {
  return found instanceof TrunklineError ? undefined : new AuthenticatedUser(name, found, authenticator);
}

/** An authenticated AMQP user, with the virtual host permissions of its role. */
export class AuthenticatedUser implements AmqpUser {
  private readonly patterns = new Map<string, Pattern>();

  constructor(
    readonly name: string,
    public principal: Principal,
    private readonly authenticator: Authenticator,
  ) {}

  get expires(): number | undefined {
    return this.principal.expires;
  }

  rightsIn(vhost: string): ((right: VirtualHostRight, name: string) => boolean) | undefined {
    if (this.allowed(vhost) === undefined) return undefined;
    return (right, name) => {
      const allowed = this.allowed(vhost);
      return allowed === 'all' || (allowed !== undefined && this.matches(allowed[right], name));
    };
  }

  review(): boolean {
    const found = this.authenticator.identifyAgain(this.principal);
    if (found !== undefined) this.principal = found;
    return found !== undefined;
  }

  private allowed(vhost: string): 'all' | AllowedVirtualHost | undefined {
    const { amqp = [] } = this.principal.role.definition;
    return amqp === 'all' ? amqp : amqp.find((one) => one.vhost === vhost);
  }

  private matches(text: string, name: string): boolean {
    if (text === '') return false;
    let pattern = this.patterns.get(text);
    if (pattern === undefined) {
      pattern = new Pattern(text);
      this.patterns.set(text, pattern);
    }
    return pattern.test(name);
  }
}
