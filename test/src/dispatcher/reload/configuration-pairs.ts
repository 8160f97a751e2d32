// Draws pairs of configurations. The options and their values come from the JSON Schema, so new options are included.
import { createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import {
  ConfigurationError,
  configurationSchema,
  parseConfiguration,
  queueOptionDefaults,
} from '@trunkline/dispatcher/internal';
import type { Dice } from '../../support/simulated-runtime.js';

interface Schema {
  readonly type?: string;
  readonly enum?: readonly unknown[];
  readonly anyOf?: readonly Schema[];
  readonly properties?: Readonly<Record<string, Schema>>;
  readonly items?: Schema;
  readonly pattern?: string;
  readonly minimum?: number;
  readonly maximum?: number;
}

type Entry = Record<string, unknown> & { code: number };
type Role = { admin?: string[]; subscribe?: (number | string)[]; consume?: (number | string)[]; restrict?: object };

export interface Settings extends Record<string, unknown> {
  services: Entry[];
  tokens?: string[];
  access?: {
    anonymous?: string;
    roles: Record<string, Role>;
    tokens: { name: string; role: string; sha256: string }[];
  };
  curve?: { allowedKeysFile?: string };
  http?: string;
}

export const CODES = [1, 2, 3, 4];
export const LIVE_CODES = [11, 12, 21];
/** A queue whose messages have expired, and its dead letter queue, which is too full to take them. */
export const BLOCKED = { source: 5, target: 6 };
export const NAMES = ['payroll', 'orders', 'news', 'former', 'prices'];
export const AMQP_NAMES = ['red', 'green', 'blue'];
export const TOKENS = ['first-token-0123456789', 'second-token-0123456789'];
/** The secret of the entry in `access.tokens`. */
export const USER_TOKENS = ['first-user-token-0123456789', 'second-user-token-0123456789'];
/** The keys that each allowlist file contains, by index. */
export const ALLOWLISTS: Readonly<Record<string, readonly number[]>> = { 'first.keys': [0], 'both.keys': [0, 1] };

export const sha256 = (token: string) => createHash('sha256').update(token).digest('hex');

const root = (configurationSchema as Schema).properties!;
const entryOptions = root.services!.items!.properties!;
/** Options that name addresses, files or programs. They are left out, or drawn from safe values below. */
const EXTERNAL = [
  'listen',
  'http',
  'amqp',
  'cluster',
  'curve',
  'access',
  'dataDirectory',
  'modules',
  'sources',
  'source',
  'log',
];
const drawable = (options: object) => Object.keys(options).filter((name) => !EXTERNAL.includes(name));

/** A `tight` value may be one that the stored messages exceed. No other value takes effect during a test. */
function drawValue(dice: Dice, schema: Schema, tight: boolean): unknown {
  if (schema.anyOf !== undefined) return drawValue(dice, dice.pick(schema.anyOf), tight);
  if (schema.enum !== undefined) return dice.pick(schema.enum);
  if (schema.type === 'boolean') return dice.chance(0.5);
  if (schema.properties !== undefined) {
    const name = dice.pick(Object.keys(schema.properties));
    return { [name]: drawValue(dice, schema.properties[name]!, tight) };
  }
  if (schema.type === 'integer' || schema.type === 'number') {
    const { minimum = 0, maximum = Number.POSITIVE_INFINITY } = schema;
    return Math.max(minimum, Math.min(maximum, dice.pick(tight ? CODES : [1_000_000, 1_000_000_000])));
  }
  const pattern = new RegExp(schema.pattern ?? '^$', 'u');
  return dice.pick((tight ? ['1ms', '0s', '64B'] : ['1h', '2d', '1GiB']).filter((text) => pattern.test(text)));
}

type Edit = (dice: Dice, settings: Settings, tight: boolean) => void;

const editEntry =
  (names: readonly string[]): Edit =>
  (dice, { services }, tight) => {
    const name = dice.pick(names);
    Object.assign(dice.pick(services) ?? {}, {
      [name]: dice.chance(0.2) ? undefined : drawValue(dice, entryOptions[name]!, tight),
    });
  };

const editQueueOption = editEntry([...Object.keys(queueOptionDefaults), 'maxMessages']);

const storageEdits: readonly Edit[] = [
  ...Array.from({ length: 6 }, () => editQueueOption),
  editEntry(drawable(entryOptions)),
  ...[{ maxAge: '1ms' }, { messageTtl: '1ms' }, { full: 'dropOldest', maxMessages: 2 }].map(
    (limit): Edit =>
      (dice, { services }, tight) =>
        Object.assign(dice.pick(services) ?? {}, tight && limit),
  ),
  (dice, { services }) => Object.assign(dice.pick(services) ?? {}, { full: 'dropOldest' }),
  (dice, { services }) => Object.assign(dice.pick(services) ?? {}, { code: dice.pick(CODES) }),
  (dice, { services }) => Object.assign(dice.pick(services) ?? {}, { amqp: dice.pick(AMQP_NAMES) }),
  (dice, { services }) => services.push({ code: dice.pick(CODES), kind: dice.pick(['queue', 'live']) }),
  (dice, { services }) => services.push({ code: dice.pick(CODES), kind: 'queue', name: dice.pick(NAMES) }),
  (dice, { services }) => Object.assign(dice.pick(services) ?? {}, { name: dice.pick(NAMES) }),
  (dice, { services }) =>
    Object.assign(services.find(({ kind }) => kind !== 'queue') ?? {}, { code: dice.pick(LIVE_CODES) }),
  (dice, { services }) => {
    const [one, other] = [dice.pick(services), dice.pick(services)];
    if (one && other) [one.code, other.code] = [other.code, one.code];
  },
  (dice, settings) => {
    const list = dice.pick([settings.services, settings.tokens, settings.access?.tokens]);
    if (list !== undefined) list.length = 0;
  },
  (dice, { services }) => services.splice(dice.between(0, services.length), 1),
  (dice, settings) => {
    const name = dice.pick(drawable(root).filter((key) => key !== 'services'));
    // Every stop waits for the whole `shutdownDelay`.
    settings[name] = drawValue(dice, root[name]!, name === 'shutdownDelay');
  },
];

const roles = {
  reader: { admin: ['view', 'queues'], consume: [1] },
  guest: { subscribe: ['10-19'], consume: ['2-3'], restrict: { 11: "params.account == 'own'" } },
};

function editRole(dice: Dice, { access }: Settings): void {
  const role = access?.roles[dice.pick(Object.keys(roles))] ?? {};
  const change = dice.pick([
    { subscribe: dice.pick([[], [11], ['10-29'], [12, 21]]) },
    { consume: dice.pick([[], [1, 2], ['2-4']]) },
    { restrict: dice.pick([undefined, { [dice.pick([...LIVE_CODES, 'all'])]: "params.account == 'own'" }]) },
  ]);
  Object.assign(role, change);
}

/** Sets or removes one of the settings that decide who has access, or replaces all protection with one of them. */
function editAccess(dice: Dice, settings: Settings): void {
  const role = () => dice.pick(Object.keys(roles));
  const allowedKeysFile = dice.pick([undefined, ...Object.keys(ALLOWLISTS)]);
  const values = {
    tokens: [dice.pick(TOKENS)],
    access: {
      roles: structuredClone(roles),
      tokens: [{ name: 'user', role: role(), sha256: sha256(dice.pick(USER_TOKENS)) }],
      anonymous: dice.chance(0.4) ? role() : undefined,
    },
    curve: { publicKeyFile: 'server.public', secretKeyFile: 'server.secret', allowedKeysFile },
    http: '127.0.0.1:0',
    amqp: { address: '127.0.0.1:0' },
  };
  if (dice.chance(0.3)) {
    const only = dice.pick(['tokens', 'access', 'curve', 'curve'] as const);
    Object.assign(settings, { tokens: undefined, access: undefined, curve: undefined }, { [only]: values[only] });
    return;
  }
  const name = dice.pick(Object.keys(values) as (keyof typeof values)[]);
  Object.assign(settings, { [name]: settings[name] !== undefined && dice.chance(0.7) ? undefined : values[name] });
}

/** Makes random edits, and keeps those after which the file is valid. */
function edited(dice: Dice, from: Settings, baseDirectory: string, tight: boolean): Settings {
  const edits = [
    ...Array.from({ length: dice.between(0, 6) }, () => dice.pick(storageEdits)),
    ...Array.from({ length: dice.between(0, 3) }, () => editAccess),
    ...Array.from({ length: dice.between(0, 3) }, () => editRole),
  ];
  return edits.reduce((settings: Settings, edit: Edit) => {
    const next = structuredClone(settings);
    edit(dice, next, tight && dice.chance(0.7));
    const text = JSON.stringify(next);
    try {
      parseConfiguration(Buffer.from(text), { baseDirectory, readKeyFile: (path) => readFileSync(path, 'utf8') });
      return JSON.parse(text) as Settings;
    } catch (error) {
      if (!(error instanceof ConfigurationError)) throw error;
      return settings;
    }
  }, from);
}

/** @param directory The directory with the key files. */
export function drawPair(dice: Dice, directory: string): [Settings, Settings] {
  const services = [
    ...[1, 2].map((code) => ({ code, kind: 'queue', ...(dice.chance(0.7) && { name: NAMES[code - 1] }) })),
    { code: 11, name: 'prices' },
  ];
  const start = {
    listen: ['tcp://127.0.0.1:0'],
    dataDirectory: 'data',
    services,
    ...(dice.chance(0.7) && { tokens: [TOKENS[0]!] }),
    ...(dice.chance(0.5) && {
      access: { roles, tokens: [{ name: 'user', role: 'guest', sha256: sha256(USER_TOKENS[0]!) }] },
    }),
  };
  const first = edited(dice, start, directory, false);
  const second = edited(dice, first, directory, true);
  if (dice.chance(0.9)) return [first, second];
  const section = dice.pick(['services', 'tokens', 'access', 'dataDirectory']);
  const { [section]: value, ...rest } = second;
  return [first, { ...rest, ...(dice.chance(0.5) && { [section.slice(1)]: value ?? [] }) } as Settings];
}

/** Adds the `BLOCKED` queues to some pairs. The second file may remove `deadLetter`. */
export function withBlockedQueues(
  dice: Dice,
  [first, second]: [Settings, Settings],
  messages: number,
): [Settings, Settings] {
  if (second.services === undefined || dice.chance(0.7)) return [first, second];
  const entries = (hasDeadLetters: boolean) => [
    { code: BLOCKED.source, kind: 'queue', ...(hasDeadLetters && { deadLetter: BLOCKED.target }) },
    { code: BLOCKED.target, kind: 'queue', maxMessages: messages },
  ];
  return [
    { ...first, services: [...first.services, ...entries(true)] },
    { ...second, services: [...second.services, ...entries(dice.chance(0.4))] },
  ];
}

/** Draws the input of `declareQueue` for an orphaned queue, or for one that an operator has declared. */
export function drawDeclaration(dice: Dice) {
  const settings = { services: [{ code: dice.pick([3, 4]), full: dice.pick(['refuse', 'dropOldest']) }] };
  for (let edits = dice.between(0, 3); edits > 0; edits--) editQueueOption(dice, settings, true);
  const { code, ...options } = JSON.parse(JSON.stringify(settings.services[0])) as Entry;
  return { code, options, discard: dice.chance(0.5), ...(dice.chance(0.7) && { name: dice.pick(NAMES) }) };
}
