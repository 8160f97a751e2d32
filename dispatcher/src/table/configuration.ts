import type { AccessDefinition } from '../access/access.js';
import type { RateLimits } from '../access/rate-limits.js';
import type { QueueDeclaration } from '../queues/declaration.js';
import type { ServiceDefinition } from './service.js';

/** @internal */
export interface ConfiguredQueue extends QueueDeclaration {
  /** The node of the cluster that has it. Undefined: the home of the cluster. */
  readonly home?: string;
}

/**
 * A module named in the configuration, by the name its users use.
 * @internal
 */
export interface ModuleReference {
  readonly name: string;
  /** Path, resolved against the configuration file. */
  readonly path: string;
  readonly options: unknown;
}

/**
 * The dispatcher's own keys and those that it lets in, in Z85.
 * @internal
 */
export interface CurveDefinition {
  readonly publicKey: string;
  readonly secretKey: string;
  /** Keys of the clients that may connect. Undefined lets in everybody who knows the public key. */
  readonly allowedKeys: readonly string[] | undefined;
}

/**
 * A certificate with its chain, and its secret key, both in PEM.
 * @internal
 */
export interface TlsDefinition {
  readonly certificate: string;
  readonly key: string;
  /** Certificates of those who sign certificates of clients, PEM. Undefined: clients are asked for none. */
  readonly clientCertificates?: string;
}

/** @internal */
export interface ListenDefinition {
  readonly address: string;
  /** Of a WebSocket: origins of pages that may come in beside its own. */
  readonly origins?: readonly string[];
  /** Of a WebSocket with TLS. */
  readonly tls?: TlsDefinition;
}

/**
 * The cluster that the dispatcher is a node of. Times are milliseconds.
 * @internal
 */
export interface ClusterDefinition {
  readonly name: string;
  readonly node: string;
  /** Addresses of NATS servers. */
  readonly servers: readonly string[];
  readonly credentialsFile: string | undefined;
  /** Paths of PEM files. */
  readonly tls:
    | {
        readonly caFile: string | undefined;
        readonly certificateFile: string | undefined;
        readonly keyFile: string | undefined;
      }
    | undefined;
  /** The node that has the broker for AMQP clients, and all queues that name no other one. */
  readonly home: string | undefined;
  /** Servers that keep the leases. */
  readonly replicas: number;
  /** Where other nodes reach this one without NATS. */
  readonly address: string | undefined;
  readonly lease: number;
  readonly grace: number;
  readonly alone: 'keep' | 'stop';
}

/**
 * The HTTP port for operators and monitoring.
 * @internal
 */
export interface HttpDefinition {
  /** HOST:PORT. The host `*` is every interface. */
  readonly address: string;
  /** Names under which it is asked for beside those of the address, with or without a port. */
  readonly hosts: readonly string[];
  /** Origins of pages that may ask, beside those that come from here. */
  readonly origins: readonly string[];
  /** What happens if something else has the port. */
  readonly ifTaken: 'fail' | 'anyPort';
}

/**
 * The port for AMQP over TLS.
 * @internal
 */
export interface AmqpTlsDefinition extends TlsDefinition {
  /** HOST:PORT. */
  readonly address: string;
}

/**
 * The ports for AMQP 0-9-1.
 * @internal
 */
export interface AmqpDefinition {
  /** HOST:PORT. The host `*` is every interface, `localhost` both loopback addresses. */
  readonly address: string;
  readonly tls: AmqpTlsDefinition | undefined;
  /** What happens if something else has a port. */
  readonly ifTaken: 'fail' | 'anyPort';
  /** Service codes for queues that are declared over AMQP. */
  readonly codes: { readonly from: number; readonly to: number };
  /** Virtual hosts, exchanges, queues and bindings that are declared at each start, in the form that RabbitMQ exports. */
  readonly definitions?: object;
}

/**
 * A whole configuration after defaults were filled in and every rule was checked.
 * @internal
 */
export interface Configuration {
  readonly listen: readonly ListenDefinition[];
  /** Undefined: there is no HTTP port. */
  readonly http?: HttpDefinition | undefined;
  /** Undefined: nobody speaks AMQP here. */
  readonly amqp?: AmqpDefinition | undefined;
  /** Undefined: the dispatcher is on its own. */
  readonly cluster?: ClusterDefinition | undefined;
  /** Live services. */
  readonly services: readonly ServiceDefinition[];
  readonly queues: readonly ConfiguredQueue[];
  /** Folder of the store for queues on disk. Without one there are no such queues. */
  readonly dataDirectory: string | undefined;
  readonly modules: {
    readonly sendHandlers: readonly ModuleReference[];
    readonly returnHandlers: readonly ModuleReference[];
    readonly onProbe: readonly ModuleReference[];
    /** Handlers of application message types; `type` is 128..255. */
    readonly messageTypes: readonly (ModuleReference & { readonly type: number })[];
  };
  readonly session: {
    readonly heartbeat: number;
    /** Silence after which a peer is busy, as a multiple of its heartbeat. */
    readonly livenessFactor: number;
    /** Silence after which the session of a busy peer ends, ms. */
    readonly patience?: number;
    readonly maxMessageBytes: number;
    /** Credit the dispatcher grants each peer, in bytes. */
    readonly receiveWindow: number;
    /** Bound of the outbox per session, in bytes, beyond the credit of its peer. */
    readonly outboxBytes: number;
    readonly maxSessions: number;
    readonly maxSubscriptions: number;
    /** Most different filters of one session. */
    readonly maxFilters?: number;
    /** How long a connection may have no session, ms. */
    readonly helloWithin?: number;
  };
  /** Undefined: there are none. */
  readonly limits?: RateLimits;
  /** Tokens a HELLO may carry; empty: none is asked for. */
  readonly tokens: readonly string[];
  /** Who may do what; undefined: whoever is let in may do everything. */
  readonly access?: AccessDefinition | undefined;
  /** Where the audit log is written to; undefined: only the newest entries are kept, in memory. */
  readonly auditFile?: string | undefined;
  /** What static providers are shown in HELLO; empty: nothing. */
  readonly token: string;
  /** What other dispatchers are shown instead, by address. */
  readonly relayTokens?: Readonly<Record<string, string>>;
  /** Undefined: nothing is encrypted. */
  readonly curve: CurveDefinition | undefined;
  /** Public keys that static providers must have, by address; one without is dialled in plain text. */
  readonly serverKeys: Readonly<Record<string, string>>;
  /** Longest a stop may take. */
  readonly drain: number;
  readonly log: { readonly level: 'debug' | 'info' | 'warn' | 'error' };
}
