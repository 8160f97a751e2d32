// Checks lines of an API report against the built declarations. Each line becomes one line of a TypeScript program, so
// the line numbers of the compiler's errors identify the declarations that are no longer compatible.
import { execFile } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { dirname, join } from 'node:path';
import { read, root } from '../docs/repository.js';

const PRELUDE = [
  'type Internal = any;',
  // The compiler compares the parameters of methods bivariantly. This turns a method into a strictly compared function.
  'type Strict<F> = F extends (...args: infer A) => infer R ? (...args: A) => R : F;',
  // The reports leave out keys that are private symbols.
  "type PublicKey = string | number | (typeof Symbol)['iterator' | 'asyncIterator' | 'dispose' | 'asyncDispose'];",
  'type RequiredKeys<T> = Extract<{ [K in keyof T]-?: {} extends Pick<T, K> ? never : K }[keyof T], PublicKey>;',
  'type Related<A, B> = [A] extends [B] ? true : [B] extends [A] ? true : false;',
];

/** Returns the lines of a file in `api/`, without comments and blank lines. */
export function reportLines(name: string): string[] {
  return read(`api/${name}`)
    .split(/\r?\n/)
    .filter((line) => line !== '' && !line.startsWith('#'));
}

/** Returns the part of a report line that precedes the type, such as `member dispatcher.Daemon#log`. */
export function subjectOf(line: string): string {
  const { kind, name, key } = parse(line);
  return `${kind} ${name}${key === undefined ? '' : `#${key}`}`;
}

function parse(line: string) {
  const found = /^(\w+) ([\w.]+)(<.*?>)?(?:#([^\s?:]+)(\?)?)?: (.*)$/.exec(line);
  if (found === null) throw new Error(`invalid line in an API report: ${line}`);
  const [, kind, name, parameters = '', key, optional, type] = found;
  return { kind: kind!, name: name!, parameters, key, optional: optional !== undefined, type: type! };
}

/** Returns the import specifier for a qualified name: `proto_zmq.CurveOptions` is in `@trunkline/proto/zmq`. */
const specifierOf = (name: string) => `@trunkline/${name.split('.')[0]!.replace('_', '/')}`;

/** Returns the names in a list of type parameters, whose constraints can have type arguments of their own. */
function parameterNames(parameters: string): string[] {
  let list = parameters.slice(1, -1).replaceAll('=>', '');
  while (list.includes('<')) list = list.replaceAll(/<[^<>]*>/g, '');
  return [...list.matchAll(/(?:^|, )(\w+)(?= extends|,|$)/g)].map(([, name]) => name!);
}

/** Translates a report line into a statement that compiles only if the declaration is still compatible. */
function assertionOf(line: string, index: number): string {
  const { kind, name, parameters, key = '', optional, type } = parse(line);
  const names = parameterNames(parameters);
  const subject = names.length === 0 ? name : `${name}<${names.join(', ')}>`;
  const keyType = key.startsWith('[') ? `typeof ${key.slice(1, -1)}` : key.replace(/^[\w$]+$/, '"$&"');
  // `Pick` rejects a member that has become private, which a plain indexed access would accept.
  const property = `Pick<${subject}, ${keyType}>[${keyType}]`;
  const assignable = (from: string, to: string) =>
    `export function check${index}${parameters}(value: ${from}): ${to} { return value; }`;
  const strict = (current: string) => (type.startsWith('(') ? `Strict<${current}>` : current);
  switch (kind) {
    case 'value':
      return `void ${name}; ${assignable(strict(`typeof ${name}`), type)}`;
    case 'member':
      return assignable(strict(property), optional ? `(${type}) | undefined` : type);
    case 'field':
      return optional ? assignable(type, property) : assignable('true', `Related<${property}, ${type}>`);
    case 'requires':
      return assignable(`RequiredKeys<${subject}>`, type);
    case 'alias':
      return assignable(type, subject);
    case 'reexport':
      if (type.startsWith('typeof ')) return `void (${name} satisfies ${type});`;
      return `import type { ${name.split('.')[1]} as check${index} } from '${specifierOf(name)}';`;
    default:
      throw new Error(`unknown kind of line in an API report: ${line}`);
  }
}

/** Returns the incompatible lines, each with the compiler's message. */
export async function incompatible(lines: readonly string[]): Promise<Map<string, string>> {
  const entries = new Set(lines.map((line) => parse(line).name.split('.')[0]!));
  const imports = [...entries].map((entry) => `import * as ${entry} from '${specifierOf(entry)}';`);
  const head = [...PRELUDE, ...imports];
  // The program must be inside the repository to resolve its packages.
  const parent = join(root, 'test', 'dist', 'snippets');
  mkdirSync(parent, { recursive: true });
  const folder = mkdtempSync(join(parent, 'api-'));
  try {
    writeFileSync(join(folder, 'api.mts'), [...head, ...lines.map(assertionOf)].join('\n'));
    const found = new Map<string, string>();
    for (const error of (await compile(folder)).split(/\n(?=\S)/).filter((text) => text.trim() !== '')) {
      const line = lines[Number(/^api\.mts\((\d+),/.exec(error)?.[1]) - head.length - 1];
      // After a syntax error (TS1xxx) the compiler checks no types, which would hide every other problem.
      if (line === undefined || /error TS1[01]\d\d:/.test(error)) throw new Error(`${error}\n${line ?? ''}`);
      found.set(line, error.replace(/^.*?error /, ''));
    }
    return found;
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}

function compile(cwd: string): Promise<string> {
  const tsc = join(dirname(createRequire(import.meta.url).resolve('typescript/package.json')), 'bin', 'tsc');
  const options = '--ignoreConfig --noEmit --strict --skipLibCheck --target esnext --module nodenext --types node';
  return new Promise((resolve, reject) => {
    execFile(
      process.execPath,
      [tsc, ...options.split(' '), '--pretty', 'false', 'api.mts'],
      { cwd },
      (error, output) => (error !== null && output === '' ? reject(error) : resolve(output)),
    );
  });
}
