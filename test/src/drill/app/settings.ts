// What the drill and the processes of its application agree on.

/** The first part of a workload's name. The workloads of an area depend on the same processes. */
export const AREAS = ['streams', 'kinds', 'plant', 'sources', 'push', 'queues', 'queues/defaults', 'teams'] as const;
export type Area = (typeof AREAS)[number];
export type Role = 'clients' | 'provider' | 'bound' | 'worker' | 'upstream' | 'crowd';

export const PORTS = { sdk: 7400, http: 7480, https: 443, amqp: 5672, bound: 7501, upstream: 8080 };
/** The sub-path of `deploy/haproxy.cfg`, which all cluster nodes use. */
export const BASE_PATH = '/bus';
export const TOKEN = 'the-token-of-the-drill';
/** The time in which heartbeats detect a silent peer (running.md). */
export const DETECTION_MS = 6000;
/** Delays and TTLs. Every downtime is longer. */
export const DELAY_MS = 3000;
/** The service of the plant's static provider. */
export const BOUND_CODE = 1101;
/** 2 Mbit/s. */
export const THIN_LINK_BYTES_PER_SECOND = 250_000;

export interface Settings {
  readonly role: Role;
  readonly areas: readonly Area[];
  /** The value of `--area`. */
  readonly only?: Area;
  /** The built checkout whose SDKs the process uses. */
  readonly checkout: string;
  /** The hosts of the dispatchers to connect to. */
  readonly dispatchers: readonly string[];
  /** The hosts of the dispatchers that accept pushed events. */
  readonly pushTo: readonly string[];
  /** The hosts of the dispatchers that accept commands, which relays refuse. */
  readonly commandsTo: readonly string[];
  /** The host of the edge that has one range. */
  readonly rangeEdge?: string;
  /** The host of a node that the load balancer uses while it runs. */
  readonly spare?: string;
  /** The host of the load balancer, which takes all HTTP requests and WebSocket sessions. */
  readonly balancer?: string;
  /** The name of the node behind the thin link, which gets all requests of the crowd. */
  readonly remoteNode?: string;
  readonly isCluster: boolean;
  readonly slowJobMs: number;
  /** A file with the time at which all tokens expire. */
  readonly expiryFile: string;
  /** The file that the queries read. */
  readonly databaseFile: string;
}
