// What HTTP and WebSocket sources have in common: a URL, headers, a query and limits.

import { hashOf } from '../../core/hash.js';
import { either, section } from '../../options/containers.js';
import { asDictionary, type Dictionary, type Path } from '../../options/json.js';
import type { ValueOf } from '../../options/option.js';
import { choice, duration, durationOrZero, fileText, flag, nonEmpty, pathText, size } from '../../options/values.js';
import type { ModuleDefinition } from '../module-code.js';
import type { Problems } from '../template-check.js';
import { checkRules, errors } from './errors.js';
import { oauth, oauthSecrets } from './oauth.js';
import { ENCODE_CREDENTIALS, headerName, secretStrings } from './values.js';

/** Headers that belong to the connection or to the polling logic. */
const RESERVED_HEADERS =
  /^(host|connection|keep-alive|upgrade|expect|content-length|transfer-encoding|if-none-match)$/i;

/** Headers that name a format, and so are no credentials. */
const FORMAT_HEADERS = /^(content-type|accept|accept-(charset|encoding|language))$/i;

const PROXY = 'a URL such as "http://proxy.example:3128", or false';

export const endpointOptions = {
  headers: secretStrings(
    'Headers of every request. They cannot contain params.',
    'The value of the header.',
    headerName,
  ).with({ writeOnly: true }),
  query: secretStrings(
    'Query parameters of every request, such as an API key.',
    'The value, before percent-encoding.',
  ).with({ writeOnly: true }),
  timeout: duration('Timeout of an HTTP request, of a WebSocket handshake, and of the wait for `ready`.').default(
    '10s',
  ),
  maxBody: size('Maximum size of a response, of all pages of a list, or of a message.').default('16MiB'),
  grace: durationOrZero(
    'How long a URL or topic is remembered after its last subscriber has left. A URL is remembered for at least its interval, but is not polled.',
  ).default('30s'),
  silence: duration('Time without any data after which a WebSocket or event stream is reconnected.').default('30s'),
  errors,
  retryAfter: choice(
    ['auto', 'always'],
    'With `"always"`, the `Retry-After` of an error pauses the source even if it equals the reset time of a quota with requests left.',
  ).with({ default: 'auto' }),
  oauth,
  tls: section('TLS settings.', {
    caFile: fileText('PEM file with the certificate authorities to trust instead of the usual ones.').storedAs('ca'),
    certificateFile: fileText('PEM file with a client certificate.').storedAs('cert'),
    keyFile: fileText('PEM file with the private key of the client certificate.').storedAs('key'),
  }),
  proxy: either(
    PROXY,
    'URL of an HTTP forward proxy, or `false` for none.',
    nonEmpty(PROXY, '').with({ pattern: '^https?://', writeOnly: true }),
    flag('').with({ const: false }),
  ).having({ defaultText: '`HTTPS_PROXY`, `HTTP_PROXY` and `NO_PROXY`' }),
  module: pathText('Path of an ES module with [hooks](source-modules.md).').convert(
    (path, files): ModuleDefinition => ({
      path: files.resolve(path),
      version: String(hashOf(files.text(path))),
    }),
  ),
  options: secretStrings('Strings for the module, such as a signing key.', 'The value.').convert((values) =>
    Object.keys(values).length > 0 ? values : undefined,
  ),
};

/** The paths, within a source, of the options that name files. */
export const FILE_OPTIONS = [['module'], ['tls', 'caFile'], ['tls', 'certificateFile'], ['tls', 'keyFile']];

/** What the definitions of HTTP and WebSocket sources have in common. */
export type EndpointDefinition = Omit<ValueOf<typeof endpointOptions>, 'query' | 'silence'> & {
  readonly url: string;
  readonly query?: readonly string[];
};

/** Checks the URL at `key`, and the headers. The error messages never quote the URL, because it may contain a key. */
export function checkEndpoint(problems: Problems, at: Path, given: Dictionary, key: string, scheme: string): void {
  const problem = urlProblem(given[key], scheme);
  if (problem !== undefined) problems.report([...at, key], problem);
  const tokenUrl = urlProblem(asDictionary(given.oauth).url, 'http');
  if (tokenUrl !== undefined) problems.report([...at, 'oauth', 'url'], tokenUrl);
  if (typeof given.proxy === 'string' && !URL.canParse(given.proxy))
    problems.report([...at, 'proxy'], `must be ${PROXY}`);
  const tls = asDictionary(given.tls);
  if ((tls.certificateFile === undefined) !== (tls.keyFile === undefined)) {
    problems.report([...at, 'tls'], 'set "certificateFile" and "keyFile" together');
  }
  checkRules(problems, at, given.errors, given, scheme === 'ws');
  if (given.options !== undefined && given.module === undefined)
    problems.report([...at, 'options'], 'requires "module"', 'key');
  for (const [name, value] of Object.entries(asDictionary(given.headers))) {
    const path = [...at, 'headers', name];
    if (RESERVED_HEADERS.test(name)) problems.report(path, 'this header cannot be set', 'key');
    else if (typeof value === 'string' && /[^\t -~]/.test(value))
      problems.report(path, 'a header value can contain only printable ASCII characters, on one line');
  }
}

function urlProblem(value: unknown, scheme: string): string | undefined {
  if (typeof value !== 'string' || value === '') return undefined;
  if (/\{[\w.-]+\}/.test(value.split('?')[0]!)) {
    return 'the URL of a source cannot contain params; use them in the "source" of a service';
  }
  const protocol = URL.parse(value)?.protocol;
  if (protocol === undefined && new RegExp(`^${scheme}s?://`, 'i').test(value)) {
    return value.includes('@')
      ? `is not a valid URL; ${ENCODE_CREDENTIALS}`
      : 'must be a URL with a valid host and port';
  }
  if (protocol !== `${scheme}:` && protocol !== `${scheme}s:`) {
    return `must be a URL that starts with ${scheme}:// or ${scheme}s://`;
  }
  return value.includes('#') ? 'the URL cannot contain "#"; write it as %23' : undefined;
}

interface Endpoint {
  /** The origin and path. */
  readonly url: string;
  /** The headers with lowercase names. Credentials in the URL become an Authorization header. */
  readonly headers: Readonly<Record<string, string>>;
  /** Encoded `name=value` pairs that every request carries. */
  readonly query: readonly string[];
}

export function endpointOf(address: string, { headers, query }: ValueOf<typeof endpointOptions>): Endpoint {
  const { origin, pathname, search, username, password } = new URL(address);
  const added = Object.entries(query).map((pair) => pair.map(encodeURIComponent).join('='));
  const login = `${username}:${password}`.replaceAll(/%([\da-f]{2})/gi, (_, hex: string) =>
    String.fromCharCode(Number.parseInt(hex, 16)),
  );
  return {
    url: origin + pathname,
    headers: {
      ...(username + password !== '' && { authorization: `Basic ${btoa(login)}` }),
      ...Object.fromEntries(Object.entries(headers).map(([name, value]) => [name.toLowerCase(), value])),
    },
    query: [...search.slice(1).split('&'), ...added].filter((pair) => pair !== ''),
  };
}

/** Returns the values that may be credentials even though they are written in the file. */
export function credentialsOf(address: string, values: ValueOf<typeof endpointOptions>): string[] {
  const { headers, query } = endpointOf(address, values);
  const { oauth, proxy, options } = values;
  return [
    ...[...Object.entries(headers), ...Object.entries(oauth?.headers ?? {})]
      .filter(([name]) => !FORMAT_HEADERS.test(name))
      .map(([, value]) => value.slice(value.lastIndexOf(' ') + 1)),
    ...new URLSearchParams(query.join('&')).values(),
    ...(oauth === undefined ? [] : oauthSecrets(oauth)),
    ...Object.values(options ?? {}),
    ...(typeof proxy === 'string' ? [new URL(proxy).password] : []),
  ];
}
