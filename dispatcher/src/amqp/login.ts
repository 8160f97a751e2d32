import { type Log, TrunklineError } from '@trunkline/proto';
import type { Principal } from '../access/access.js';
import type { Authenticator, AuthResult } from '../access/authenticator.js';
import type { AllowedVirtualHost } from '../access/role.js';
import { Pattern } from '../filters/pattern.js';
import type { VirtualHostRight } from './broker/ports.js';
import type { AmqpLogin, AmqpUser } from './connection/connection-settings.js';

/** The login that every client of RabbitMQ has built in. It stands for "nothing is shown". */
const GUEST = 'guest';

/**
 * Finds who a client of AMQP is: its password is a token, and its name that of the token. `guest` with the password `guest` is
 * somebody who shows nothing. Undefined: he is not let in.
 */
export async function logIn(authenticator: Authenticator, log: Log, login: AmqpLogin): Promise<KnownUser | undefined> {
  const { mechanism, user, password, peer } = login;
  if (mechanism === 'EXTERNAL') return userOf(authenticator, user, authenticator.identifyCertificate(user, peer));
  const isGuest = user === GUEST && password === GUEST;
  const principal = await authenticator.identify(isGuest ? '' : password, user, peer);
  if (principal instanceof TrunklineError) return undefined;
  const isSomebodyElse = principal.by === 'hash' && principal.name !== user;
  if (isSomebodyElse || (principal.by === 'nothing' && !isGuest)) {
    log.warn({ user, peer }, 'AMQP login refused: no token has this name and password');
    return undefined;
  }
  return userOf(authenticator, user, principal);
}

function userOf(authenticator: Authenticator, name: string, found: AuthResult): KnownUser | undefined {
  return found instanceof TrunklineError ? undefined : new KnownUser(name, found, authenticator);
}

/** Somebody who was let in, with what his role says of virtual hosts. */
export class KnownUser implements AmqpUser {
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
