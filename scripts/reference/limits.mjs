// Reads the fixed limits from the comments of their constants. CONTRIBUTING.md describes the tags.
import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { root } from '../workspaces.mjs';
import { table } from './markdown.mjs';

const SOURCES = ['{proto,dispatcher,publisher-sdk,subscriber-sdk}/src/**/*.ts', 'python-sdk/src/**/*.py'];

/** A limit belongs to the last area that matches the path of its file. */
const AREAS = {
  'Live services': /^/,
  'Sessions and messages': /^proto\/|\/peers\//,
  Queues: /queue|purge|backup|message-router|\/stores\/|\/memory\/budget/,
  Sources: /\/sources\//,
  Authentication: /\/access\//,
  AMQP: /\/amqp\//,
  'HTTP port and admin API': /^dispatcher\/src\/(http\/|admin\/(?!actions))|timeline|lost-providers/,
  'TypeScript SDKs': /^(publisher|subscriber)-sdk\//,
  'Python SDK': /^python-sdk\//,
};

const CONSTANT = /^(?:export )?const (\w+)(?:: \w+)? = ((?:.|\n(?=[ }]))*?)(?: as const)?;$|^([A-Z_]+) = (.*)$/gm;
/** A tag ends at the next tag or at the end of its comment. */
const TAG = /@(limit|commonLimit) ((?:(?! \*\/).|\n(?: \*|#) (?!@))*)/g;

const count = (value) => value.toLocaleString('en-US');

/** Formats a value in the largest unit that divides it. */
const inUnits = (units) => (value) => {
  const [name, size] = Object.entries(units).find(([, size]) => value % size === 0);
  return `${count(value / size)} ${name}`;
};
const ms = inUnits({ d: 86_400_000, h: 3_600_000, min: 60_000, s: 1000, ms: 1 });

const FORMATS = {
  count,
  bytes: inUnits({ GiB: 2 ** 30, MiB: 2 ** 20, KiB: 2 ** 10, bytes: 1 }),
  ms,
  seconds: (value) => ms(value * 1000),
  share: (value) => (Number.isInteger(1 / value) ? `1/${1 / value}` : `${value * 100}%`),
};

function constantsOf(text) {
  return [...text.matchAll(CONSTANT)].map(({ 1: name, 2: value, 3: pythonName, 4: pythonValue, index }) => ({
    name: name ?? pythonName,
    expression: value ?? pythonValue,
    index,
  }));
}

/** Evaluates the source text, because most of the constants are not exported. */
function evaluate(expression, file, files) {
  const valueIn = (other, name) =>
    other.constants.filter((one) => one.name === name).map((one) => evaluate(one.expression, other, files));
  const scope = new Proxy(
    {},
    {
      has: () => true,
      get(_, name) {
        if (typeof name !== 'string') return undefined;
        const own = valueIn(file, name);
        const values = new Set(own.length > 0 ? own : files.flatMap((other) => valueIn(other, name)));
        if (values.size !== 1) throw new Error(`${file.path}: the constant ${name} has ${values.size} values`);
        return [...values][0];
      },
    },
  );
  return new Function('scope', `with (scope) return (${expression});`)(scope);
}

function limitOf({ 1: tag, 2: text, index }, file, files) {
  const own = file.constants.find((constant) => constant.index > index);
  const filled = text.replaceAll(/\n(?: \*|#)/g, '').replaceAll(/\{(\w+)(?: (.+?))?\}/g, (found, format, given) => {
    const value = evaluate(given ?? own.name, file, files);
    if (!(format in FORMATS) || !Number.isFinite(value)) throw new Error(`${file.path}: cannot format ${found}`);
    return FORMATS[format](value);
  });
  const cells = filled.split(' | ');
  if (cells.length !== 3) throw new Error(`${file.path}: write "@${tag} ITEM | LIMIT | EFFECT", not "${text}"`);
  const area = Object.keys(AREAS).findLast((name) => AREAS[name].test(file.path));
  return { area, isCommon: tag === 'commonLimit', cells };
}

/** Returns the limits that source files declare, ordered by area. `texts` has the text of each file by its path. */
export function limitsIn(texts) {
  const files = Object.entries(texts).map(([path, text]) => ({ path, text, constants: constantsOf(text) }));
  const limits = files.flatMap((file) => [...file.text.matchAll(TAG)].map((tag) => limitOf(tag, file, files)));
  return Object.keys(AREAS).flatMap((name) => limits.filter(({ area }) => area === name));
}

export function readLimits() {
  const paths = globSync(SOURCES, { cwd: root }).map((path) => path.replaceAll('\\', '/'));
  const read = (path) => readFileSync(join(root, path), 'utf8').replaceAll('\r\n', '\n');
  return limitsIn(Object.fromEntries(paths.sort().map((path) => [path, read(path)])));
}

export const tableOfLimits = (limits) =>
  table(
    ['Item', 'Limit', 'When exceeded'],
    limits.map(({ cells }) => cells),
  );

/** Returns the text of a page with a current table of the common limits after `<!-- limits -->`. */
export const withLimits = (text) =>
  text.replace(
    /^(<!-- limits -->)\r?\n(?:\r?\n(?:\|.*\r?\n)+)?/m,
    (_, marker) => `${marker}\n\n${tableOfLimits(readLimits().filter(({ isCommon }) => isCommon))}\n`,
  );
