// The rules for an entry of `services` that adds options to a service of a contract.
import { asDictionary, type Dictionary, isObject, own, type Path, sameValue } from '../../options/json.js';
import { keepOfSource } from '../../sources/build.js';
import type { JsonDocument } from '../document.js';
import type { Kind } from './schema.js';

/** An entry of `services` that has a name and no code. */
export interface Addition {
  readonly index: number;
  readonly options: Dictionary;
}

/** The options that providers and callers take from the definition. */
const FIXED = ['kind', 'serves', 'push', 'params', 'perUser', 'authorize', 'maxWait', 'idempotent'];

const modeOf = (keep: unknown): unknown => (isObject(keep) ? Object.keys(keep)[0] : keep);

/**
 * Returns the options that an entry adds, and reports those that would change the definition.
 * @param defined The entry that the definition stands for.
 */
export function addedOptions(document: JsonDocument, addition: Addition, kind: Kind, defined: Dictionary): Dictionary {
  const at = ['services', addition.index];
  const added = Object.fromEntries(Object.entries(addition.options).filter(([, value]) => value !== undefined));
  const refuse = (name: string, message: string) => {
    document.report([...at, name], message, 'key');
    delete added[name];
  };
  for (const name of kind === 'call' || kind === 'command' ? [...FIXED, 'deadline'] : FIXED) {
    if (added[name] !== undefined && !sameValue(added[name], defined[name]))
      refuse(name, `the contract decides "${name}"; remove it here, or change the definition of "${added.name}"`);
  }
  const mode = modeOf(defined.keep);
  if (added.keep !== undefined && mode !== undefined && modeOf(added.keep) !== mode) {
    const size = mode === 'ring' || mode === 'lastPerKey' ? `, or set only its size, as in {"${mode}": 500}` : '';
    refuse('keep', `the kind "${kind}" keeps "${mode}"; remove "keep"${size}`);
  }
  if (isObject(added.source)) checkSource(document, [...at, 'source'], kind, added.source);
  return added;
}

/** Reports a source whose responses the readers of the kind would misread. */
function checkSource(document: JsonDocument, at: Path, kind: Kind, source: Dictionary): void {
  const hasKeys = keepOfSource(source) === 'lastPerKey';
  const shared = own(asDictionary(asDictionary(document.value).sources), String(source.name));
  if (kind === 'table' && !hasKeys && asDictionary(shared).module === undefined)
    document.report(at, 'the contract defines a table, so its source needs "key"');
  else if (kind === 'value' && hasKeys)
    document.report(at, 'the contract defines a single value; remove "key" from its source, or define a table');
  else if (kind === 'call' && source.every !== undefined)
    document.report([...at, 'every'], 'the contract defines a call, which must end; use "once" instead', 'key');
  else if (kind === 'call' && source.key !== undefined && source.once === true)
    document.report([...at, 'key'], 'a call answers with only the last item; remove "key" for an array of all', 'key');
}
