import { existsSync, readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import type { Provider } from '@trunkline/publisher';
import type { Client } from '@trunkline/subscriber';
import { signWithSecret } from '../../support/shared-secret.js';
import { type Area, BASE_PATH, PORTS, type Settings } from './settings.js';

/** A user with a connection and params. Residents share their params and stay, and visitors have new ones. */
export interface User {
  readonly client: Client;
  readonly name: string;
  readonly signal: AbortSignal;
}

/** One use of Trunkline, with its part in each process of the application. */
export interface Workload {
  readonly area: Area;
  /** The entries of `services`, given the IP address of the bound provider and the number of reloads. */
  services(plant: string, revision: number): readonly ({ readonly code: number } & Record<string, unknown>)[];
  provider?(provider: Provider, app: App): unknown;
  bound?(provider: Provider): unknown;
  upstream?(app: App): unknown;
  worker?(app: App): unknown;
  /** Runs in a process that exists only during the overload of a thin link. */
  crowd?(app: App): unknown;
  /** Runs once in the clients' process, before the first user arrives. */
  prepare?(app: App): unknown;
  /** Runs once in the clients' process. */
  clients?(user: User, app: App): unknown;
  /** Runs for every resident, and for some of the visitors. */
  user?(user: User, app: App): unknown;
}

/** The default of `access.jwt.clockTolerance`, and one more second. */
const EXPIRED_AFTER_MS = 6000;

/** The SDKs, addresses and credentials of one process. */
export class App {
  readonly publisherSdk: typeof import('@trunkline/publisher');
  readonly subscriberSdk: typeof import('@trunkline/subscriber');
  /** What the process does on SIGTERM, in parallel. */
  readonly onStop: (() => Promise<unknown>)[] = [];
  private readonly turns = new Map<string, number>();

  /** @param user The subject of the tokens. Default: the name of their role. */
  constructor(
    readonly settings: Settings,
    readonly user?: string,
  ) {
    const load = createRequire(join(settings.checkout, 'package.json'));
    // The build of a release has the separate packages, but not their bundles.
    const scope = existsSync(join(settings.checkout, 'lib')) ? 'trunkline' : '@trunkline';
    this.publisherSdk = load(`${scope}/publisher`);
    this.subscriberSdk = load(`${scope}/subscriber`);
  }

  as(user: string): App {
    return new App(this.settings, user);
  }

  /** Returns the dispatchers, starting with another one at each call for the same purpose. */
  rotation(purpose: string, hosts = this.settings.dispatchers): string[] {
    const turn = this.turns.get(purpose) ?? 0;
    this.turns.set(purpose, turn + 1);
    return hosts.map((_, index) => hosts[(index + turn) % hosts.length]!);
  }

  /** Acts as an identity provider, which issues no longer-lived token until an announced expiry has taken effect. */
  token(role = 'application'): string {
    const expiry = Number(readFileSync(this.settings.expiryFile, 'utf8'));
    const exp = Date.now() < expiry + EXPIRED_AFTER_MS ? expiry : Date.now() + 86_400_000;
    return signWithSecret({ sub: this.user ?? role, role, exp: Math.floor(exp / 1000) });
  }

  client(scheme: 'tcp' | 'ws' = 'tcp', role?: string, hosts?: readonly string[]): Promise<Client> {
    const port =
      scheme === 'ws' ? `${PORTS.http}${this.settings.isCluster ? `${BASE_PATH}/trunkline` : ''}` : PORTS.sdk;
    const direct = this.rotation(`client ${hosts}`, hosts).map((host) => `${scheme}://${host}:${port}`);
    const { balancer } = this.settings;
    const addresses = scheme === 'ws' && balancer ? `wss://${balancer}:${PORTS.https}${BASE_PATH}/trunkline` : direct;
    return this.subscriberSdk.connect(addresses, { token: () => this.token(role) });
  }

  publisher(everywhere = false, hosts?: readonly string[]): Promise<Provider> {
    const addresses = this.rotation('publisher', hosts).map((host) => `tcp://${host}:${PORTS.sdk}`);
    return this.publisherSdk.connect(addresses, { token: () => this.token(), everywhere });
  }
}
