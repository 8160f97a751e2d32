import { resolve } from 'node:path';
import { type Lenient, writeJson } from '@trunkline/proto';
import { ConfigurationError } from './problems.js';
import type { ConfigurationInput } from './schema.js';
import { ConfigurationSnapshot } from './snapshot.js';

/** A configuration given as an object. `listen` defaults to a free loopback port, and `log.level` to `warn`. */
export type EmbeddedConfiguration = Omit<ConfigurationInput, 'listen'> & Partial<Pick<ConfigurationInput, 'listen'>>;

/** Where a daemon reads its configuration at startup and on every reload. */
export interface ConfigurationOrigin {
  /** Path of the configuration file. Undefined for an object. */
  readonly file?: string;
  /** @throws ConfigurationError */
  read(): Promise<ConfigurationSnapshot>;
}

export function fileOrigin(file: string): ConfigurationOrigin {
  return { file, read: () => ConfigurationSnapshot.read(file) };
}

/**
 * Reads an object through its JSON text, so that it is validated exactly like a file.
 * @param directory The directory that relative paths refer to.
 */
export function objectOrigin(configuration: Lenient<EmbeddedConfiguration>, directory = '.'): ConfigurationOrigin {
  const name = resolve(directory, 'configuration');
  return {
    async read() {
      try {
        return ConfigurationSnapshot.of(name, new TextEncoder().encode(textOf(configuration)));
      } catch (error) {
        if (!(error instanceof ConfigurationError)) throw error;
        // Lines and columns would refer to a text that the caller never sees.
        throw new ConfigurationError(error.problems.map(({ path, message }) => ({ path, message })));
      }
    },
  };
}

function textOf(configuration: Lenient<EmbeddedConfiguration>): string {
  const invalid = (message: string) => new ConfigurationError([{ path: '$', message }]);
  if (typeof configuration !== 'object' || configuration === null) throw invalid('must be an object');
  const { listen = ['tcp://127.0.0.1:0'], log = { level: 'warn' } } = configuration;
  try {
    return writeJson({ ...configuration, listen, log })!;
  } catch (error) {
    throw invalid(`cannot be converted to JSON: ${(error as Error).message}`);
  }
}
