import { createHash, generateKeyPairSync, sign } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import amqplib from 'amqplib';
import { temporaryFolder } from '../../support/cli-daemon.js';
import { InProcessDaemon } from '../../support/in-process-daemon.js';

/** An entry of `access.tokens` whose token is the same as its name. */
export const namedToken = (name: string, role = name) => ({
  name,
  role,
  sha256: createHash('sha256').update(name).digest('hex'),
});

/** A signing key of an identity provider. */
export class SigningKey {
  private readonly pair = generateKeyPairSync('ed25519');
  readonly pem = this.pair.publicKey.export({ type: 'spki', format: 'pem' }) as string;

  sign(claims: object): string {
    return this.signJson(JSON.stringify({ exp: Math.floor(Date.now() / 1000) + 3600, ...claims }));
  }

  signJson(claims: string): string {
    const text = ['{"alg":"EdDSA"}', claims].map((part) => Buffer.from(part).toString('base64url')).join('.');
    return `${text}.${sign(null, Buffer.from(text), this.pair.privateKey).toString('base64url')}`;
  }
}

/** Writes public keys to a new file, and returns the `access.jwt` settings that trust them. They name no role. */
export function trusting(t: TestContext, ...keys: SigningKey[]): object {
  const keysFile = join(temporaryFolder(t), 'keys.pem');
  writeFileSync(keysFile, keys.map(({ pem }) => pem).join(''));
  return { algorithms: ['EdDSA'], keysFile, audience: false };
}

/** A dispatcher with a native, an HTTP and an AMQP listener, and clients for the last two. */
export class SecuredDaemon {
  private constructor(
    private readonly t: TestContext,
    readonly local: InProcessDaemon,
    private readonly base: object,
  ) {}

  static async start(t: TestContext, services: object[], more: object): Promise<SecuredDaemon> {
    const listeners = { listen: ['tcp://127.0.0.1:0'], http: '127.0.0.1:0', amqp: { address: '127.0.0.1:0' } };
    const base = { ...listeners, dataDirectory: 'data', drain: '100ms' };
    return new SecuredDaemon(t, await InProcessDaemon.start(t, services, { ...base, ...more }), { ...base, services });
  }

  get url(): string {
    return this.local.dispatcher.httpAddress!;
  }

  async reload(more: object): Promise<void> {
    this.local.write({ ...this.base, ...more });
    await this.local.daemon.reloadOrThrow();
  }

  /** Returns the audit log, oldest entry first, as lines of name, action, target and result. */
  get audited(): string[] {
    const entries = this.local.dispatcher.core.audit.newest().reverse();
    return entries.map(({ name, action, target, result }) => [name, action, target, result].join(' | '));
  }

  async amqp(username: string, password = username, vhost = '/') {
    const { hostname, port } = new URL(this.local.dispatcher.amqpAddresses[0]!);
    const connection = await amqplib.connect({ hostname, port: Number(port), username, password, vhost });
    connection.on('error', () => {});
    this.t.after(() => void connection.close().catch(() => {}));
    const channel = async () => (await connection.createConfirmChannel()).on('error', () => {});
    return { connection, channel };
  }

  /** Sends a request to the management API. `login` is NAME:PASSWORD, or the name of a token from `namedToken`. */
  manage(login: string, method: string, path: string, body?: object, headers = {}) {
    const authorization = `Basic ${btoa(login.includes(':') ? login : `${login}:${login}`)}`;
    return this.send(method, `/api/${path}`, body, { authorization, ...headers });
  }

  get(token: string, path: string) {
    return this.send('GET', path, undefined, { authorization: `Bearer ${token}` });
  }

  act(token: string, action: object) {
    return this.send('POST', '/api/do', action, { authorization: `Bearer ${token}` });
  }

  private async send(method: string, path: string, body: object | undefined, headers: object) {
    const content = body === undefined ? {} : { body: JSON.stringify(body) };
    const all = { 'content-type': 'application/json', ...headers };
    const response = await fetch(this.url + path, { method, headers: all, ...content });
    return { status: response.status, ok: response.ok, text: await response.text() };
  }
}
