import { createHash } from 'node:crypto';
import { hasKey, z85 } from '@trunkline/proto/internal/node';
import type { AccessDefinition, Claims, CredentialTools, JwtDefinition, KeyWatcher, PresentedKey } from '../access.js';
import { AuthenticationError } from '../authentication-error.js';
import { PasswordChecker } from './password-checker.js';
import { ProviderKeys } from './provider-keys.js';
import { type PublicKey, readPublicKeys } from './public-keys.js';

/** Length of a CURVE public key, in bytes. */
const KEY_BYTES = 32;

/** Implements `CredentialTools` with `node:crypto` and the `jose` library, which is loaded when it is first needed. */
export class Credentials implements CredentialTools {
  private readonly fileKeys = new WeakMap<JwtDefinition, readonly PublicKey[]>();
  private readonly passwords = new PasswordChecker();
  private provider: ProviderKeys | undefined = undefined;

  /** @param secretKey The dispatcher's CURVE secret key, or an empty string if CURVE is disabled. */
  constructor(private readonly secretKey = '') {}

  configure(access: AccessDefinition | undefined, watcher: KeyWatcher): void {
    this.passwords.retain(new Set(access?.users?.map(({ passwordHash }) => passwordHash)));
    const wanted = access?.jwt?.provider;
    // The cached keys survive a reload that keeps the provider's URL, because the provider may be down.
    if (wanted?.url !== this.provider?.definition.url) this.close();
    if (wanted === undefined) return;
    this.provider ??= new ProviderKeys(wanted, watcher);
    this.provider.definition = wanted;
    void this.provider.refresh();
  }

  /** Stops fetching the identity provider's keys. */
  close(): void {
    this.provider?.close();
    this.provider = undefined;
  }

  keyText(key: Uint8Array): string {
    return key.length === KEY_BYTES ? z85(key) : '';
  }

  hasKey(shown: PresentedKey): boolean {
    return hasKey(this.secretKey, shown);
  }

  sha256(text: string): string {
    return createHash('sha256').update(text).digest('hex');
  }

  matchesPassword(password: string, hash: string, address: string): Promise<boolean> {
    return this.passwords.matches(password, hash, address);
  }

  async verify(token: string, definition: JwtDefinition): Promise<Claims> {
    const { provider } = this;
    const { UnknownKeyError, verifyJwt, WrongSignatureError } = await import('./jwt.js');
    if (provider === undefined) return verifyJwt(token, this.keysOfFile(definition), definition);
    const tried = provider.keys;
    try {
      return await verifyJwt(token, tried ?? [], definition);
    } catch (error) {
      if (!(error instanceof UnknownKeyError)) throw error;
      const isCurrent = provider.keys !== tried || (await provider.refreshForUnknownKey());
      const { keys, problem } = provider;
      if (keys === undefined) {
        const message = "the dispatcher has not been able to fetch the identity provider's signing keys yet";
        throw new AuthenticationError(`${message}: ${problem}`, { message, retryable: true });
      }
      if (keys !== tried) return verifyJwt(token, keys, definition);
      if (problem === '') {
        if (isCurrent || error instanceof WrongSignatureError) throw error;
        const message = "the token's key is unknown, and the dispatcher will look for new keys shortly: retry later";
        const reason = `${error.reason}, and "access.jwt.jwksCooldown" delays the next fetch`;
        throw new AuthenticationError(reason, { message, retryable: true });
      }
      // The provider may have a new key that the dispatcher cannot see yet.
      const message =
        "the token's key is unknown, and the dispatcher cannot fetch the identity provider's signing keys";
      throw new AuthenticationError(`${error.reason}, and refreshing the keys failed: ${problem}`, {
        message,
        retryable: true,
      });
    }
  }

  private keysOfFile(definition: JwtDefinition): readonly PublicKey[] {
    if (definition.keys === '') return [];
    const keys = this.fileKeys.get(definition) ?? readPublicKeys(definition.keys);
    this.fileKeys.set(definition, keys);
    return keys;
  }
}
