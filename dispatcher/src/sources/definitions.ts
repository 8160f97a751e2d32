// The built-in sources as validated configuration. The sources process receives these definitions as plain data.
// Durations are in ms and sizes in bytes.
import type { Kind, SharedKind } from './kinds/index.js';
import type { ServiceOf } from './kinds/kind.js';

/** The name of the dispatcher's own sources process in `ServiceDefinition.providers`. */
export const SOURCES_PROVIDER = 'sources';

/** Minimum length of a secret that is redacted everywhere. Shorter values would also match unrelated text. */
export const MIN_SECRET = 6;

export type SourceDefinition = Readonly<ReturnType<SharedKind['source']['build']>>;
export type SourceServiceDefinition = ServiceOf<Kind>;

/** Everything that one sources process serves. */
export interface SourcesDefinition {
  readonly sources: Readonly<Record<string, SourceDefinition>>;
  readonly services: readonly SourceServiceDefinition[];
  /** Text that must not appear in logs, views or status reasons, longest first. */
  readonly secrets: readonly string[];
}

/** A source that the configuration names, whether or not this dispatcher runs it. */
export interface ConfiguredSource {
  readonly name: string;
  /** The codes of the services that it provides. */
  readonly codes: readonly number[];
  /** The codes that only runners may serve, because their services do not set `providers`. */
  readonly reserved: readonly number[];
}

export const reservedCodes = (sources: readonly ConfiguredSource[] = []): number[] =>
  sources.flatMap(({ reserved }) => reserved);

/**
 * The default `providers` of a service with a source. In a cluster, the nodes' own runners compete with `trunkline sources`.
 */
export const sourceProviders = (isCluster: boolean): 'dynamic' | string[] =>
  isCluster ? 'dynamic' : [SOURCES_PROVIDER];

export function withoutSecrets(text: string, secrets: readonly string[]): string {
  return secrets.reduce((result, secret) => result.replaceAll(secret, '(hidden)'), text);
}
