import { type Log, sameText, TrunklineError } from '@trunkline/proto';
import { Access, type AccessDefinition, type CredentialTools, NODE, type Principal, type ShownKey } from './access.js';
import type { AuditTrail } from './audit.js';

/** What nodes show each other begins so. */
export const NODE_TOKEN = 'node ';

/** Who somebody is, or why he does not get in. */
export type AuthResult = Principal | TrunklineError;

/** What the configuration says of who gets in. */
interface Admitted {
  readonly access?: AccessDefinition | undefined;
  readonly tokens: readonly string[];
}

/** Finds for every door who somebody is, and notes whom it refuses. */
export class Authenticator {
  /** What other nodes of the cluster show; undefined: there is no cluster. */
  nodeKey: string | undefined = undefined;
  private access: Access;

  constructor(
    private readonly log: Log,
    private readonly audit: AuditTrail,
    private readonly credentials: CredentialTools | undefined,
    { access, tokens }: Admitted,
  ) {
    this.access = new Access(access, tokens, credentials);
  }

  /** The configuration has changed. */
  reload({ access, tokens }: Admitted): void {
    this.access = new Access(access, tokens, this.credentials);
  }

  /**
   * Finds who shows this token; empty: none is shown.
   * @param name what it calls itself @param shown a key, which counts where there is no token
   */
  identify(token: string, name: string, address: string, shown?: ShownKey): AuthResult | Promise<AuthResult> {
    const isNode = this.nodeKey !== undefined && token.startsWith(NODE_TOKEN);
    const found = isNode ? this.identifyNode(token) : this.access.identify(token, shown);
    const noted = (result: AuthResult) => {
      if (result instanceof TrunklineError) this.refused(result, name, address);
      return result;
    };
    return found instanceof Promise ? found.then(noted) : noted(found);
  }

  /** Whether another node of the cluster shows this token. */
  isNode(token: string): boolean {
    return this.nodeKey !== undefined && sameText(token, this.nodeKey);
  }

  /** One that does not know this process yet must not get in as anybody: requests could go round. */
  private identifyNode(token: string): AuthResult {
    return this.isNode(token) ? NODE : new TrunklineError('UNAUTHENTICATED');
  }

  /** Finds who has a client certificate with this name. */
  identifyCertificate(name: string, address: string): AuthResult {
    const found = this.access.identifyCertificate(name);
    if (found instanceof TrunklineError) this.refused(found, name, address);
    return found;
  }

  /** Who somebody is after a reload; undefined: he has to show himself again. */
  identifyAgain(principal: Principal): Principal | undefined {
    return this.access.again(principal);
  }

  private refused({ message, code }: TrunklineError, name: string, address: string): void {
    this.log.warn({ peer: name, address, reason: message }, 'credentials refused');
    this.audit.note({ session: 0, name: '', role: '', address }, 'enter', name, code);
  }
}
