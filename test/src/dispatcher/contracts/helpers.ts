import assert from 'node:assert/strict';
import { basename } from 'node:path';
import { ConfigurationError, formatProblem, parseConfiguration } from '@trunkline/dispatcher/internal';

/** Services of every kind, as a contract file has them. */
export const shop = {
  price: { code: 1001, kind: 'value' },
  trades: { code: 1002, kind: 'events' },
  stock: { code: 1003, kind: 'table' },
  quote: { code: 1004, kind: 'call', deadline: '20s' },
  place: { code: 1005, kind: 'command', deadline: '20s', maxWait: '2s' },
  notices: { code: 1006, kind: 'push' },
  ship: { code: 4001, kind: 'queue' },
};

export const contractText = (services: object): string => JSON.stringify({ contract: 1, services }, null, 2);

/** The services of `shop.json`, or the texts of several files by name. */
type Files = { readonly services: object } | { readonly texts: Readonly<Record<string, string>> };

/** Parses a configuration that includes the given contract files, unless it has its own `contracts`. */
export function load(configuration: object = {}, files: Files = { services: shop }) {
  const texts = 'texts' in files ? files.texts : { 'shop.json': contractText(files.services) };
  const whole = {
    listen: ['tcp://127.0.0.1:7400'],
    dataDirectory: 'data',
    contracts: Object.keys(texts),
    ...configuration,
  };
  const loaded = parseConfiguration(new TextEncoder().encode(JSON.stringify(whole)), {
    baseDirectory: '/etc',
    environment: {},
    readContract: (path) => texts[basename(path)] ?? assert.fail('the file does not exist'),
  });
  const { services, queues } = loaded.configuration;
  return {
    ...loaded,
    service: (name: string) => services.find((each) => each.name === name) ?? assert.fail(`no service ${name}`),
    queue: (name: string) => queues.find((each) => each.name === name) ?? assert.fail(`no queue ${name}`),
  };
}

/** Returns the errors of `load`. Only those in a contract file start with their file and position. */
export function errorsOf(...given: Parameters<typeof load>): string[] {
  try {
    load(...given);
    return [];
  } catch (error) {
    assert.ok(error instanceof ConfigurationError, String(error));
    return error.problems.map((one) => (one.file ? formatProblem('', one) : `${one.path}: ${one.message}`));
  }
}
