import type { AccessDefinition } from '../access/access.js';
import type { RateLimits } from '../access/rate-limits.js';
import type { QueueDeclaration } from '../queues/declaration.js';
import type { ServiceDefinition } from './service.js';
import type { SourcesDefinition } from './sources.js';

/** @internal */
export interface ConfiguredQueue extends QueueDeclaration {
  /** The cluster node that stores the queue. Defaults to the node named by `cluster.home`. */
  readonly home?: string;
}

/**
 * A handler module, with the name under which the configuration refers to it.
 * @internal
 */
export interface ModuleReference {
  readonly name: string;
  /** Path of the module, resolved relative to the configuration file. */
  readonly path: string;
  readonly options: unknown;
}

/**
 * The dispatcher's CURVE key pair and the allowlist of client keys, in Z85 encoding.
 * @internal
 */
export interface CurveDefinition {
  readonly publicKey: string;
  readonly secretKey: string;
  /** Public keys of the clients that may connect. If undefined, any client that knows the server's key may connect. */
  readonly allowedKeys: readonly string[] | undefined;
}

/**
 * A TLS certificate chain and its private key, in PEM format.
 * @internal
 */
export interface TlsDefinition {
  readonly certificate: string;
  readonly key: string;
  /**
   * CA certificates for verifying client certificates, in PEM format. If undefined, no client certificate is requested.
   */
  readonly clientCertificates?: string;
}

/** @internal */
export interface ListenDefinition {
  readonly address: string;
  /** Additional browser origins that may connect to a WebSocket listener. */
  readonly origins?: readonly string[];
  /** The certificate of a secure WebSocket listener. */
  readonly tls?: TlsDefinition;
}

/**
 * The cluster settings of a dispatcher. Durations are in ms.
 * @internal
 */
export interface ClusterDefinition {
  readonly name: string;
  readonly node: string;
  /** URLs of the NATS servers. */
  readonly servers: readonly string[];
  /** The JetStream domain. */
  readonly domain?: string | undefined;
  readonly credentialsFile: string | undefined;
  /** Paths of the PEM files for TLS connections to NATS. */
  readonly tls:
    | {
        readonly caFile: string | undefined;
        readonly certificateFile: string | undefined;
        readonly keyFile: string | undefined;
      }
    | undefined;
  /** The node that runs the AMQP broker and stores all queues that do not name another node. */
  readonly home: string | undefined;
  /** The nodes that keep a copy of the replicated queues, if `cluster.home` is a list. `home` is then the first of them. */
  readonly homes?: readonly string[];
  /** Size limit of the log of the replicated queues, in bytes. */
  readonly maxLogBytes?: number;
  /** Whether a commit to the replicated queues also waits for the home's copy. Defaults to `copy`. */
  readonly confirmAfter?: 'copy' | 'log';
  /** Number of NATS servers that replicate the cluster's membership records (leases). */
  readonly replicas: number;
  /** Address at which other nodes can connect to this node directly, bypassing NATS. */
  readonly address: string | undefined;
  readonly lease: number;
  readonly grace: number;
  readonly alone: 'keep' | 'stop';
}

/** Default of `http.linger`, in ms. */
export const HTTP_LINGER = 10_000;

/**
 * Settings of the HTTP listener.
 * @internal
 */
export interface HttpDefinition {
  /** Listen address as HOST:PORT. The host `*` means all interfaces. */
  readonly address: string;
  /** Additional values accepted in the `Host` header, with or without a port. */
  readonly hosts: readonly string[];
  /** Additional browser origins that may send requests. */
  readonly origins: readonly string[];
  /** Whether to fail or to use any free port if the port is already in use. */
  readonly ifTaken: 'fail' | 'anyPort';
  /** Prefix of all paths, such as `/trunkline`, without a trailing slash. */
  readonly basePath?: string;
  /** Minimum time for which a stream stays open after an HTTP client has left, in ms. Default: `HTTP_LINGER`. */
  readonly linger?: number;
  /** The certificate for HTTPS. If undefined, the listener uses plain HTTP. */
  readonly tls?: TlsDefinition;
}

/**
 * Settings of the listener for AMQP over TLS.
 * @internal
 */
export interface AmqpTlsDefinition extends TlsDefinition {
  /** Listen address as HOST:PORT. */
  readonly address: string;
}

/**
 * Settings of the AMQP 0-9-1 listeners.
 * @internal
 */
export interface AmqpDefinition {
  /** Listen address as HOST:PORT. The host `*` means all interfaces, and `localhost` both loopback addresses. */
  readonly address: string;
  readonly tls: AmqpTlsDefinition | undefined;
  /** Whether to fail or to use any free port if a port is already in use. */
  readonly ifTaken: 'fail' | 'anyPort';
  /** Range of service codes assigned to queues that are declared over AMQP. */
  readonly codes: { readonly from: number; readonly to: number };
  /** Virtual hosts, exchanges, queues and bindings to declare at startup, in RabbitMQ's definitions format. */
  readonly definitions?: object;
}

/**
 * A complete, validated configuration with defaults applied.
 * @internal
 */
export interface Configuration {
  readonly listen: readonly ListenDefinition[];
  /** The HTTP listener. Undefined if HTTP is disabled. */
  readonly http?: HttpDefinition | undefined;
  /** IP addresses and CIDR ranges of the reverse proxies that may report the address of a client. */
  readonly trustedProxies?: readonly string[];
  /** The AMQP listeners. Undefined if AMQP is disabled. */
  readonly amqp?: AmqpDefinition | undefined;
  /** The cluster settings. Undefined for a standalone dispatcher. */
  readonly cluster?: ClusterDefinition | undefined;
  /** The live services of the forwarding table. */
  readonly services: readonly ServiceDefinition[];
  readonly queues: readonly ConfiguredQueue[];
  /** The sources that this dispatcher runs in a child process. Undefined if there are none. */
  readonly sources?: SourcesDefinition;
  /** Directory of the store for disk queues. If undefined, only in-memory queues are available. */
  readonly dataDirectory: string | undefined;
  readonly modules: {
    readonly sendHandlers: readonly ModuleReference[];
    readonly returnHandlers: readonly ModuleReference[];
    readonly onProbe: readonly ModuleReference[];
    /** Handlers for application-defined message types. `type` is 128 to 255. */
    readonly messageTypes: readonly (ModuleReference & { readonly type: number })[];
  };
  readonly session: {
    readonly heartbeat: number;
    /** Number of heartbeat intervals without traffic after which a peer counts as unresponsive. */
    readonly livenessFactor: number;
    /** Time without traffic after which the session of an unresponsive peer is closed, in ms. */
    readonly patience?: number;
    readonly maxMessageBytes: number;
    /** Flow control credit that the dispatcher grants each peer, in bytes. */
    readonly receiveWindow: number;
    /** Maximum bytes buffered per session once the peer's credit is used up. */
    readonly outboxBytes: number;
    readonly maxSessions: number;
    readonly maxSubscriptions: number;
    /** Maximum number of distinct filters per session. */
    readonly maxFilters?: number;
    /** Time within which a new connection must complete the handshake, in ms. */
    readonly helloWithin?: number;
  };
  /** Per-client rate limits. Undefined if there are no rate limits. */
  readonly limits?: RateLimits;
  /** Tokens accepted in HELLO. If empty, no token is required. */
  readonly tokens: readonly string[];
  /** Roles and permissions. If undefined, every authenticated client has full access. */
  readonly access?: AccessDefinition | undefined;
  /** Path of the audit log. If undefined, only the latest entries are kept, in memory. */
  readonly auditFile?: string | undefined;
  /** Token sent to static providers in HELLO, or an empty string for none. */
  readonly token: string;
  /** Tokens sent to upstream dispatchers instead of `token`, by address. */
  readonly relayTokens?: Readonly<Record<string, string>>;
  /** The CURVE encryption settings. Undefined if CURVE is disabled. */
  readonly curve: CurveDefinition | undefined;
  /** Expected public keys of static providers, by address. Connections to providers without a key are not encrypted. */
  readonly serverKeys: Readonly<Record<string, string>>;
  /** Timeout for graceful shutdown, in ms. */
  readonly drain: number;
  /** Name of the installation, for the console. */
  readonly name?: string;
  /** Values that came from the environment or from files, each with its placeholder. Views show the placeholder. */
  readonly placeholders?: ReadonlyMap<string, string>;
  /** Memory limit of the process, in bytes. Undefined selects a share of the container's or the machine's memory. */
  readonly memoryLimit?: number | undefined;
  readonly log: { readonly level: 'debug' | 'info' | 'warn' | 'error' };
}
