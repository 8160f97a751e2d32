import { createHash } from 'node:crypto';
import type { SourceDefinition } from '../definitions.js';
import type { CommandServiceDefinition } from '../kinds/command.js';

function credentialsOf(definition: SourceDefinition | CommandServiceDefinition): unknown {
  if (definition.kind === 'command') return Object.entries(definition.env ?? {}).sort();
  const { url, headers, oauth, options, tls } = definition;
  const identifying = Object.entries(headers).filter(([name]) => !/^(accept|content-type$|user-agent$)/.test(name));
  const query = 'query' in definition ? definition.query : undefined;
  const login = 'open' in definition ? definition.open : undefined;
  return [url, identifying.sort(), query, oauth, options, tls?.cert, login];
}

/** Returns a short fingerprint, never 0, of the options by which a server may tell one account from another. */
export function fingerprintOf(definition: SourceDefinition | CommandServiceDefinition): number {
  return (
    createHash('sha256')
      .update(JSON.stringify(credentialsOf(definition)))
      .digest()
      .readUInt32BE() || 1
  );
}
