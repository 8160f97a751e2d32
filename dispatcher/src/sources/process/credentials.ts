import { hash } from 'node:crypto';
import type { SourceDefinition } from '../definitions.js';
import type { CommandServiceDefinition } from '../kinds/command.js';

type Definition = SourceDefinition | CommandServiceDefinition;

function credentialsOf(definition: Definition): unknown {
  if (definition.kind === 'command') return Object.entries(definition.env ?? {}).sort();
  const { url, headers, oauth, options, tls } = definition;
  const identifying = Object.entries(headers).filter(([name]) => !/^(accept|content-type$|user-agent$)/.test(name));
  const query = 'query' in definition ? definition.query : undefined;
  const login = 'open' in definition ? definition.open : undefined;
  return [url, identifying.sort(), query, oauth, options, tls?.cert, login];
}

const hashOf = (value: unknown) => hash('sha256', JSON.stringify(value), 'buffer').readUInt32BE() || 1;

/** Returns a short fingerprint, never 0, of the options by which a server may tell one account from another. */
export const fingerprintOf = (definition: Definition): number => hashOf(credentialsOf(definition));

/** Like `fingerprintOf`, but unchanged by a rotation if the source declares its `account`. */
export function accountOf(definition: Definition & { readonly url?: string; readonly account?: string }): number {
  const { url, account } = definition;
  return account === undefined ? fingerprintOf(definition) : hashOf([url, account]);
}
