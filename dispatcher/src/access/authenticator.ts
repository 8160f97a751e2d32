import { type Log, TrunklineError } from '@trunkline/proto';
import { Access, type AccessDefinition, type CredentialTools, type PresentedKey, type Principal } from './access.js';
import type { AuditTrail } from './audit.js';

/** The authenticated principal, or the reason why authentication failed. */
export type AuthResult = Principal | TrunklineError;

/** The authentication settings of the configuration. */
interface AuthSettings {
  readonly access?: AccessDefinition | undefined;
  readonly tokens: readonly string[];
}

/** Authenticates clients on every listener and writes failures to the audit log. */
export class Authenticator {
  /** Optional hook that is tried before the configured tokens. The cluster uses it to authenticate other nodes. */
  extension: ((token: string) => AuthResult | undefined) | undefined = undefined;
  private access: Access;

  constructor(
    private readonly log: Log,
    private readonly audit: AuditTrail,
    private readonly credentials: CredentialTools | undefined,
    { access, tokens }: AuthSettings,
  ) {
    this.access = new Access(access, tokens, credentials);
  }

  /** Applies the authentication settings of a reloaded configuration. */
  reload({ access, tokens }: AuthSettings): void {
    this.access = new Access(access, tokens, this.credentials);
  }

  /**
   * Authenticates a token, which is empty if the client presented none.
   * @param name The client's self-reported name.
   * @param shown The client's public key, used only if there is no token.
   */
  identify(token: string, name: string, address: string, shown?: PresentedKey): AuthResult | Promise<AuthResult> {
    const found = this.extension?.(token) ?? this.access.identify(token, shown);
    const audited = (result: AuthResult) => {
      if (result instanceof TrunklineError) this.logFailure(result, name, address);
      return result;
    };
    return found instanceof Promise ? found.then(audited) : audited(found);
  }

  /** Authenticates a client by the common name of its verified certificate. */
  identifyCertificate(name: string, address: string): AuthResult {
    const found = this.access.identifyCertificate(name);
    if (found instanceof TrunklineError) this.logFailure(found, name, address);
    return found;
  }

  /** Checks a principal against the reloaded configuration. Returns undefined if the client must authenticate again. */
  identifyAgain(principal: Principal): Principal | undefined {
    return this.access.recheck(principal);
  }

  private logFailure({ message, code }: TrunklineError, name: string, address: string): void {
    this.log.warn({ peer: name, address, reason: message }, 'authentication failed');
    this.audit.note({ session: 0, name: '', role: '', address }, 'enter', name, code);
  }
}
