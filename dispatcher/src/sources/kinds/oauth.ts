import { dictionary, section } from '../../options/containers.js';
import { asDictionary, type Dictionary } from '../../options/json.js';
import type { Out } from '../../options/option.js';
import { choice, duration, durationOrZero, matching, nonEmpty, plain, string } from '../../options/values.js';
import { requireCondition, responseConditions } from './errors.js';
import { address, headerName, secretStrings, TEN_YEARS } from './values.js';

export const JWT_GRANT = 'urn:ietf:params:oauth:grant-type:jwt-bearer';

const PRIVATE_KEY = /-----BEGIN (RSA |EC )?PRIVATE KEY-----/;

const jwt = section('Sends a signed [JWT assertion](source-reference.md#signed-assertions) with each token request.', {
  key: string('a string', 'The private key in PEM format, or the JSON key file of a Google service account.')
    .with({ writeOnly: true })
    .required(),
  claims: dictionary(
    'Claims of the assertion, such as `iss`, `sub` and `scope`.',
    plain<unknown>('The value of the claim.'),
  ),
  keyId: nonEmpty('a string', 'The `kid` in the header of the assertion.').having({
    defaultText: 'from a JSON key file',
  }),
  algorithm: choice(
    ['RS256', 'RS384', 'RS512', 'PS256', 'PS384', 'PS512', 'ES256', 'ES384', 'ES512', 'EdDSA'],
    'The signature algorithm.',
  ).having({ defaultText: 'by the type of the key' }),
});

const place = (text: string) =>
  matching(`^(/([^~/]|~[01])*)+$|${headerName.pattern}`, 'a header name or a JSON Pointer', text);

export const oauth = section('Obtains and renews an OAuth 2.0 access token, or the session of another login.', {
  url: address('URL of the token endpoint.'),
  form: dictionary(
    'The fields of the token request, such as `grant_type` and `client_secret`.',
    plain<unknown>('A string, or any value if the request is JSON.', { writeOnly: true }),
  )
    .having({ secret: 'value' })
    .orElse({}),
  headers: secretStrings('Headers of the token request.', 'The value of the header.'),
  refreshTokenLifetime: duration(
    'Time after which an unused refresh token lapses. It is renewed after half of this time, also without subscribers.',
    TEN_YEARS,
  ).having({ defaultText: 'as the server states' }),
  jwt,
  token: place(
    'The location or header with the token of a [login](source-reference.md#logins). `"set-cookie"` takes all cookies.',
  ).having({ defaultText: '`"/access_token"`' }),
  sessionCookie: nonEmpty('a cookie name', 'The cookie that holds the session, with `"token": "set-cookie"`.').having({
    defaultText: 'all cookies of the login',
  }),
  expiresIn: place(
    'The location or header with the lifetime of the token in seconds, or a duration such as `"30m"`.',
  ).having({
    defaultText: '`"/expires_in"`',
  }),
  send: dictionary(
    'The headers that carry the token, which is written as `{$token}`.',
    matching('^[ -~]*$', 'printable ASCII text', 'The value of the header.'),
    headerName,
  ).having({ defaultText: 'a bearer token, or the cookies' }),
  refusalWait: durationOrZero('Time without logins after a [refused one](source-reference.md#refused-logins).').having({
    defaultText: '`"5m"`',
  }),
  success: section(
    'Conditions that the answer to a [successful login](source-reference.md#successful-logins) meets.',
    responseConditions,
  ).checking(requireCondition),
})
  .having({ secret: 'value' })
  .checking((given, at, report) => {
    const { form, jwt, refreshTokenLifetime, send, headers, token, sessionCookie } = asDictionary(given);
    if (sessionCookie !== undefined && !/^set-cookie$/i.test(String(token)))
      report([...at, 'sessionCookie'], 'requires "token": "set-cookie"');
    for (const [name, value] of Object.entries(asDictionary(form))) {
      if (typeof value === 'string') continue;
      if (name === 'refresh_token') report([...at, 'form', name], 'must be a string');
      else if (!postsJson(asDictionary(headers)))
        report([...at, 'form', name], 'must be a string, unless "oauth.headers" has the Content-Type of JSON');
    }
    if (send !== undefined && !Object.values(asDictionary(send)).some((value) => String(value).includes('{$token}')))
      report([...at, 'send'], 'one of the headers must contain {$token}');
    if (refreshTokenLifetime !== undefined && asDictionary(form).refresh_token === undefined)
      report([...at, 'refreshTokenLifetime'], 'requires a "refresh_token" in "form"');
    const { key, claims } = asDictionary(jwt);
    // An empty default keeps the key off a machine that does not run the source.
    if (typeof key !== 'string' || key === '' || key.startsWith('${')) return;
    const found = signingKeyOf(key);
    if (found === undefined) {
      const expected = 'must be an unencrypted private key in PEM format, or the JSON key of a service account';
      report([...at, 'jwt', 'key'], `${expected}; to read a file, write \${file:PATH}`);
    } else if ((asDictionary(claims).iss ?? found.issuer ?? asDictionary(form).client_id) === undefined) {
      report([...at, 'jwt'], 'set the issuer in "claims.iss"');
    }
  })
  .convert((given) => {
    const texts = Object.entries(given.form).filter((field): field is [string, string] => typeof field[1] === 'string');
    const form: Readonly<Record<string, string>> = Object.fromEntries(texts);
    // `json` is the whole body, if that has more than strings.
    return { ...given, form, ...(texts.length < Object.keys(given.form).length && { json: given.form }) };
  });

export const postsJson = (headers: Dictionary): boolean =>
  Object.entries(headers).some(([name, value]) => /^content-type$/i.test(name) && /json/i.test(String(value)));

export type OAuthDefinition = Out<typeof oauth>;

interface SigningKey {
  readonly pem: string;
  readonly issuer?: string | undefined;
  readonly id?: string | undefined;
}

/** Reads a PEM text or the JSON key of a Google service account. Returns undefined if it has no private key. */
export function signingKeyOf(text: string): SigningKey | undefined {
  if (!text.trimStart().startsWith('{')) return PRIVATE_KEY.test(text) ? { pem: text } : undefined;
  try {
    const { private_key: pem, client_email: issuer, private_key_id: id } = JSON.parse(text) as Record<string, string>;
    return typeof pem === 'string' && PRIVATE_KEY.test(pem) ? { pem, issuer, id } : undefined;
  } catch {
    return undefined;
  }
}

/** Returns the secret values of the section, except its headers. A log shows a key line by line. */
export function oauthSecrets({ form, json, jwt }: OAuthDefinition): string[] {
  const lines = signingKeyOf(jwt?.key ?? '')?.pem.split(/\r?\n/) ?? [];
  return [...secretsIn(json ?? form), ...lines.filter((line) => !line.startsWith('-----'))];
}

function secretsIn(value: unknown, path = ''): string[] {
  if (typeof value === 'object' && value !== null)
    return Object.entries(value).flatMap(([name, each]) => secretsIn(each, `${path}/${name}`));
  return /secret|password|token|assertion$/.test(path) ? [String(value)] : [];
}
