// The findings about how clients connect and authenticate.
import { isLoopback, parseAddress } from '@trunkline/proto/internal';
import type { Path } from '../../options/json.js';
import type { Configuration } from '../../routing/configuration.js';
import { isOpen } from '../../routing/plan/clients.js';
import type { Finding, ValidFile } from './finding.js';
import { literalNatsSecrets } from './nats.js';

interface Listener {
  /** The name by which an acknowledgement refers to it. */
  readonly listener: string;
  readonly at: Path;
  readonly address: string;
  readonly isEncrypted: boolean;
  readonly usesCurve: boolean;
  readonly remedy: string;
}

export function listenersOf({ listen, http, amqp, curve }: Configuration): Listener[] {
  const listeners = listen.map(({ address }, index): Listener => {
    const { scheme } = parseAddress(address, { listen: true });
    const isWeb = scheme === 'ws' || scheme === 'wss';
    const usesCurve = !isWeb && curve !== undefined;
    const remedy = isWeb
      ? 'use a wss:// address with "certificateFile" and "keyFile"'
      : 'set "curve" with "allowedKeysFile"';
    return {
      listener: address,
      at: ['listen', index],
      address,
      isEncrypted: usesCurve || scheme === 'wss',
      usesCurve,
      remedy,
    };
  });
  const addPort = (listener: string, address: string, isEncrypted: boolean, remedy: string) =>
    listeners.push({ listener, at: [listener], address: `tcp://${address}`, isEncrypted, usesCurve: false, remedy });
  if (http !== undefined) addPort('http', http.address, http.tls !== undefined, 'set "http.tls"');
  if (amqp !== undefined)
    addPort(
      'amqp',
      amqp.address,
      false,
      'set "amqp.address" to a loopback address, and "amqp.tls.address" for clients',
    );
  return listeners;
}

function isPublic(text: string): boolean {
  const address = parseAddress(text, { listen: true });
  return address.scheme !== 'ipc' && !isLoopback(address.host);
}

export function* connectionFindings(file: ValidFile): Generator<Finding> {
  const { configuration } = file;
  const { curve } = configuration;
  const listeners = listenersOf(configuration);
  const hasAllowlist = curve?.allowedKeys !== undefined && listeners.every(({ usesCurve }) => usesCurve);
  if (isOpen(configuration) && !hasAllowlist)
    yield {
      name: 'no-authentication',
      at: [],
      message: 'every local client can read and write everything: set "access"',
    };
  for (const { listener, at, address, isEncrypted, remedy } of listeners) {
    if (isEncrypted || !isPublic(address)) continue;
    const message = `tokens and data reach this port from other machines without encryption: ${remedy}`;
    yield { name: 'unencrypted', at, listener, message };
  }
  const literal = secretsOf(file).flatMap(([at, text]) => (file.literalAt(text, at) === text ? [at] : []));
  for (const at of [...literal, ...literalNatsSecrets(file)]) {
    const message = `the secret is written in the file: use a placeholder, such as \${NAME} or \${file:PATH}`;
    yield { name: 'literal-secret', at, message };
  }
}

function* secretsOf({ input: { tokens, token, access, services } }: ValidFile): Generator<[Path, string]> {
  const options: [Path, string | readonly string[] | undefined][] = [
    [['tokens'], tokens],
    [['token'], token],
    [['access', 'jwt', 'secret'], access?.jwt?.secret],
  ];
  for (const [index, service] of services.entries()) {
    const providers = 'providers' in service && Array.isArray(service.providers) ? service.providers : [];
    for (const [place, each] of providers.entries())
      if (typeof each === 'object') options.push([['services', index, 'providers', place, 'token'], each.token]);
  }
  for (const [at, value] of options) {
    if (typeof value === 'string') yield [at, value];
    else for (const [index, text] of (value ?? []).entries()) yield [[...at, index], text];
  }
}
