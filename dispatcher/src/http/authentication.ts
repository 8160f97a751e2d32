import { TrunklineError } from '@trunkline/proto';
import type { Principal } from '../access/access.js';
import type { AuthResult } from '../access/authenticator.js';
import type { AdminContext } from '../admin/context.js';
import type { Configuration } from '../routing/configuration.js';

export interface HttpClient {
  /** The client's IP address. */
  readonly address: string;
  /** How the log and the audit log name the client. */
  readonly label: string;
  /** Name of a separate quota, or an empty string for the quota that ordinary requests share. */
  readonly quota: string;
}

export const allowsAnonymous = ({ access, tokens }: Configuration): boolean =>
  access === undefined ? tokens.length === 0 : Boolean(access.anonymous);

const keyOf = ({ quota }: HttpClient, text: string): string =>
  text === '' || quota === '' ? text : `${quota}\n${text}`;

/** Authenticates HTTP requests and applies their rate limits. */
export class HttpAuthentication {
  constructor(private readonly dispatcher: AdminContext) {}

  /**
   * Counts a request, and authenticates it by its bearer token. A request without a token gets the anonymous role. The
   * result is a promise only if a signature has to be verified.
   * @throws TrunklineError UNAUTHENTICATED or LIMIT_EXCEEDED.
   */
  identify(token: string, client: HttpClient): Principal | Promise<Principal> {
    const { authenticator, core, configuration } = this.dispatcher;
    this.count(client);
    const identify = () => authenticator.identify(token, 'http', client.label);
    const found =
      token === '' && allowsAnonymous(configuration)
        ? identify()
        : core.limits.limitFailures(client.address, keyOf(client, client.address), identify);
    return found instanceof Promise ? found.then((late) => this.accept(late, client)) : this.accept(found, client);
  }

  /** Counts a request against the rate limit of its user. @throws TrunklineError */
  accept(found: AuthResult, client: HttpClient): Principal {
    if (found instanceof TrunklineError) throw found;
    if (found.name !== '') this.count(client, found);
    return found;
  }

  /** Counts a request against the rate limit of its address, or of a user. @throws TrunklineError LIMIT_EXCEEDED */
  count(client: HttpClient, user?: Principal): void {
    const { limits } = this.dispatcher.core;
    const name = user?.name ?? '';
    const address = user === undefined ? client.address : '';
    const subject = { session: 0, name, role: user?.role.name ?? '', address };
    const refused = limits.count('requests', limits.quotasFor(keyOf(client, address), keyOf(client, name)), {
      subject,
    });
    if (refused !== undefined) throw refused;
  }
}
