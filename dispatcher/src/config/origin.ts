import { basename, resolve } from 'node:path';
import { type Lenient, writeJson } from '@trunkline/proto/internal';
import { isObject } from '../options/json.js';
import { ConfigurationError, type ConfigurationProblem } from './problems.js';
import type { ConfigurationInput } from './schema.js';
import { ConfigurationSnapshot } from './snapshot.js';

/** A configuration given as an object. `listen` defaults to a free loopback port, and `log.level` to `warn`. */
export type EmbeddedConfiguration = Omit<ConfigurationInput, 'listen'> & Partial<Pick<ConfigurationInput, 'listen'>>;

type Entry = ConfigurationInput['services'][number];
type Relays = Exclude<Entry['providers'], string | undefined>;

/** A configuration object with a service that serves commands. */
export type CommandConfiguration = EmbeddedConfiguration;

/** A result of `defineContract`. The package that declares its full type need not be installed. */
type Contract = { readonly [name: string]: { readonly name: string; readonly code: number; readonly kind: string } };

/** A configuration object with `contracts`, which can be results of `defineContract` as well as paths. */
export type ContractConfiguration = Omit<EmbeddedConfiguration, 'contracts' | 'services'> & {
  contracts: (string | Contract | { file: string | Contract; providers: Relays })[];
  /** Further services, and options for the services of the contracts, by name. */
  services?: (Entry | (Omit<Entry, 'code'> & { name: string }))[];
};

type ObjectConfiguration = Lenient<EmbeddedConfiguration | ContractConfiguration>;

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
export function objectOrigin(configuration: ObjectConfiguration, directory = '.'): ConfigurationOrigin {
  const name = resolve(directory, 'configuration');
  return {
    async read() {
      const texts = new Map<string, string>();
      try {
        if (typeof configuration !== 'object' || configuration === null) throw invalid('$', 'must be an object');
        const contracts = await withContractFiles(configuration.contracts, (file, text) => {
          texts.set(resolve(directory, file), text);
        });
        const { listen = ['tcp://127.0.0.1:0'], log = { level: 'warn' } } = configuration;
        const text = textOf({ ...configuration, contracts, listen, log });
        return ConfigurationSnapshot.of(name, new TextEncoder().encode(text), texts);
      } catch (error) {
        if (!(error instanceof ConfigurationError)) throw error;
        throw new ConfigurationError(error.problems.map((problem) => withoutHiddenPlace(problem, texts)));
      }
    },
  };
}

const invalid = (path: string, message: string) => new ConfigurationError([{ path, message }]);

/** Lines and columns of an object would refer to a text that the caller never sees. */
function withoutHiddenPlace(problem: ConfigurationProblem, texts: ReadonlyMap<string, string>): ConfigurationProblem {
  const { path, message, file } = problem;
  if (file === undefined) return { path, message };
  return texts.has(file) ? { path, message, file: basename(file) } : problem;
}

/** Replaces each contract object in `contracts` with a file name, and passes that name and its text to `write`. */
async function withContractFiles(items: unknown, write: (file: string, text: string) => void): Promise<unknown> {
  const mayHaveContract = (item: unknown) => isObject(item) && typeof item.file !== 'string';
  if (!Array.isArray(items) || !items.some(mayHaveContract)) return items;
  const { describeContract, isContract } = await import('@trunkline/contract/internal/file');
  const fileOf = (value: unknown, index: number): unknown => {
    if (!isContract(value)) return value;
    const file = `contracts[${index}]`;
    try {
      write(file, textOf(describeContract(value)));
    } catch (error) {
      throw invalid(`$.${file}`, (error as Error).message);
    }
    return file;
  };
  return items.map((item, index) =>
    isObject(item) && !isContract(item) ? { ...item, file: fileOf(item.file, index) } : fileOf(item, index),
  );
}

function textOf(value: object): string {
  try {
    return writeJson(value)!;
  } catch (error) {
    throw invalid('$', `cannot be converted to JSON: ${(error as Error).message}`);
  }
}
