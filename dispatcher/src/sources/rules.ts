import { listText } from '../core/words.js';
import { hint } from '../options/hint.js';
import { asDictionary, asList, type Dictionary, isObject, own, type Path } from '../options/json.js';
import { parseDuration, singleCode } from '../options/units.js';
import { keepOfSource } from './build.js';
import { FILE_OPTIONS } from './kinds/endpoint.js';
import { kinds } from './kinds/index.js';
import type { SourceKind } from './kinds/kind.js';
import { declaresTable, snapshotOptions } from './kinds/selection.js';
import { type Problems, TemplateCheck } from './template-check.js';

const sharedKinds = kinds.filter(({ source }) => source !== undefined);
const serviceKinds = kinds.filter(({ source }) => source === undefined);
const namesOf = (some: readonly SourceKind[]): string[] => some.map(({ name }) => name);

/** Reports a file that cannot be read. */
interface FileCheck {
  check(at: Path, path: unknown, parse: (text: string) => unknown): unknown;
}

/** Checks `sources` and the `source` of each service. Values of the wrong type are left to the schema check. */
export function checkSources(problems: Problems, root: Dictionary, files: FileCheck): void {
  const sources = new Map<string, SourceKind | undefined>();
  for (const [name, source] of Object.entries(asDictionary(root.sources))) {
    sources.set(name, isObject(source) ? checkSource(problems, ['sources', name], source) : undefined);
    for (const keys of FILE_OPTIONS) {
      const path = keys.reduce((value, key) => asDictionary(value)[key], source);
      files.check(['sources', name, ...keys], path, String);
    }
  }
  for (const [index, service] of asList(root.services).entries()) {
    if (!isObject(service) || !isObject(service.source) || service.kind === 'queue') continue;
    const at = ['services', index, 'source'];
    if (typeof service.code === 'string') problems.report(at, `a source needs ${singleCode(service.code)}`, 'key');
    const kind = kindOfService(problems, at, service.source, sources);
    if (kind === undefined) continue;
    checkKeys(problems, at, service.source, kind, 'service');
    const source = asDictionary(own(asDictionary(root.sources), String(service.source.name)));
    checkAccount(problems, at, { loadWait: asDictionary(root.defaults).loadWait, ...service }, source);
    const isPerUser = service.perUser === true;
    const templates = new TemplateCheck(problems, service.params, isPerUser);
    kind.service.check?.(problems, at, service.source, templates, source);
    // Commands and modules receive all params.
    if (isPerUser && !templates.namesUser && kind.source !== undefined && source.module === undefined)
      problems.warn?.(at, 'no template contains {user}, so every user of this per-user service gets the same data');
  }
}

/** New credentials delete the rows of a feed of changes for good, which is right only for another account. */
function checkAccount(problems: Problems, at: Path, service: Dictionary, shared: Dictionary): void {
  const given = asDictionary(service.source);
  const { name, every, once, messages = given } = given;
  if (name !== undefined && 'account' in given) problems.report([...at, 'account'], 'belongs in "sources"', 'key');
  const { keep = keepOfSource(given), loadWait } = service;
  const isKeyed = keep === 'lastPerKey' || 'lastPerKey' in asDictionary(keep);
  if (!isKeyed || parseDuration(loadWait) !== 0 || (every ?? once) || declaresTable(asDictionary(messages))) return;
  const source = name === undefined ? given : shared;
  const hasCredentials =
    ['headers', 'query', 'oauth', 'options', 'open', 'env'].some((key) => key in source) ||
    'certificateFile' in asDictionary(source.tls) ||
    /[?@]/.test(String(source.http ?? source.websocket));
  if (!hasCredentials || 'account' in source) return;
  const place = name === undefined ? 'here' : `to the source "${name}"`;
  problems.report(
    at,
    `a feed of changes cannot send its rows again after a rotation of its credentials: add "account": "main" ${place}, and change that name if they ever belong to another account`,
  );
}

function checkSource(problems: Problems, at: Path, given: Dictionary): SourceKind | undefined {
  const key = onlyKey(problems, at, given, namesOf(sharedKinds));
  const kind = sharedKinds.find(({ name }) => name === key);
  if (kind === undefined) return undefined;
  checkKeys(problems, at, given, kind, 'source');
  kind.source!.check?.(problems, at, given);
  return kind;
}

function kindOfService(
  problems: Problems,
  at: Path,
  given: Dictionary,
  sources: ReadonlyMap<string, SourceKind | undefined>,
): SourceKind | undefined {
  const key = onlyKey(problems, at, given, ['name', ...namesOf(serviceKinds)]);
  const { name } = given;
  if (key !== 'name' || typeof name !== 'string') return serviceKinds.find((kind) => kind.name === key);
  if (!sources.has(name)) {
    problems.report([...at, 'name'], `"sources" has no source "${name}"${hint(name, sources.keys())}`);
  }
  return sources.get(name);
}

/** Returns the one key among `keys` that is set. */
function onlyKey(problems: Problems, at: Path, given: Dictionary, keys: readonly string[]): string | undefined {
  const set = keys.filter((key) => given[key] !== undefined);
  if (set.length === 1) return set[0];
  problems.report(at, `set exactly one of ${listText(keys.map((key) => `"${key}"`))}`);
  return undefined;
}

/** Reports the options of other kinds of source, and the missing options of this kind. */
function checkKeys(problems: Problems, at: Path, given: Dictionary, kind: SourceKind, level: 'source' | 'service') {
  for (const key of Object.keys(given)) {
    const owners = kinds.filter((each) => Object.hasOwn(each[level]?.options ?? {}, key));
    if (owners.length === 0 || owners.includes(kind)) continue;
    const advice = key === 'when' || Object.hasOwn(snapshotOptions, key) ? '; a feed has it in "messages"' : '';
    const titles = listText(owners.map(({ title }) => title));
    problems.report([...at, key], `this option applies only to ${titles}${advice}`, 'key');
  }
  for (const [key, { traits }] of Object.entries(kind[level]!.options)) {
    if (traits.isRequired && given[key] === undefined) problems.report(at, `the required key "${key}" is missing`);
  }
}
