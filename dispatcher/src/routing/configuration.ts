import type { AccessDefinition } from '../access/access.js';
import type { ValueOf } from '../options/option.js';
import type { HttpDefinition } from '../options/tables/http.js';
import type { SessionDefinition } from '../options/tables/peers.js';
import type { settings } from '../options/tables/top-level.js';
import type { QueueDeclaration } from '../queues/declaration.js';
import type { ConfiguredSource, SourcesDefinition } from '../sources/definitions.js';
import type { ServiceDefinition } from './service.js';

export type { AmqpDefinition, AmqpTlsDefinition } from '../options/tables/amqp.js';
export type { ClusterDefinition } from '../options/tables/cluster.js';
export type { ModuleReference } from '../options/tables/handlers.js';
export type { HttpDefinition } from '../options/tables/http.js';
export type { CurveDefinition } from '../options/tables/top-level.js';

export interface ConfiguredQueue extends QueueDeclaration {
  /** The cluster node that stores the queue. Defaults to the node named by `cluster.home`. */
  readonly home?: string;
}

/** The complete JSON Schemas of a contract's service, of which the dispatcher may enforce only a part. */
export interface ContractSchemas {
  readonly code: number;
  readonly params?: object;
  readonly body?: object;
}

/** A TLS certificate chain and its private key, in PEM format. */
export interface TlsDefinition {
  readonly certificate: string;
  readonly key: string;
  /**
   * CA certificates for verifying client certificates, in PEM format. If undefined, no client certificate is requested.
   */
  readonly clientCertificates?: string | undefined;
}

export type ListenDefinition = Settings['listen'][number];

type Settings = ValueOf<typeof settings>;

/** A complete, validated configuration with defaults applied. Durations are in ms, and sizes in bytes. */
export interface Configuration extends Omit<Settings, 'access' | 'http' | 'session'> {
  /** The live services of the forwarding table. */
  readonly services: readonly ServiceDefinition[];
  readonly queues: readonly ConfiguredQueue[];
  /** The sources that this dispatcher runs in a child process. Undefined if there are none. */
  readonly sources?: SourcesDefinition;
  /** All sources that services name, including those that are left to `trunkline sources`. */
  readonly sourceServices?: readonly ConfiguredSource[];
  /** What the nodes of a cluster compare of their sources. */
  readonly sourcesHash?: string;
  /** Set if the node must not use a NATS server on another machine that admits anonymous clients. */
  readonly refusesOpenNats?: true;
  readonly contractSchemas?: readonly ContractSchemas[];
  /** The service names that the roles in `access` were resolved from. */
  readonly namesInRoles?: readonly string[];
  readonly http?: HttpDefinition | undefined;
  readonly session: SessionDefinition;
  /** Roles and permissions. If undefined, every authenticated client has full access. */
  readonly access?: AccessDefinition | undefined;
  /** Path of the audit log. If undefined, only the latest entries are kept, in memory. */
  readonly auditFile?: string | undefined;
  /** Tokens sent to upstream dispatchers instead of `token`, by address. */
  readonly relayTokens?: Readonly<Record<string, string>>;
  /** Expected public keys of static providers, by address. Connections to providers without a key are not encrypted. */
  readonly serverKeys: Readonly<Record<string, string>>;
  /** Values that came from the environment or from files, each with its placeholder. Views show the placeholder. */
  readonly placeholders?: ReadonlyMap<string, string>;
}
