// Where a token is in the answer of its endpoint, and how requests carry it.
import { parseDuration } from '../../../options/units.js';
import type { OAuthDefinition } from '../../kinds/oauth.js';
import { Pointer, scalarText } from '../pointer.js';
import type { TokenAnswer } from './token-endpoint.js';

const NO_LIFETIME =
  'the login has no number of seconds at "oauth.expiresIn"; correct it, or set a duration such as "30m"';
const SEVERAL_LIFETIMES =
  'the cookies of the login have different lifetimes, and the shortest counts; to log in less often, set "oauth.expiresIn" to a duration';

/** Returns the first wait after a refused login, in ms. Servers with their own kind of login often lock an account. */
export const refusalWaitOf = ({ refusalWait, token = '/access_token' }: OAuthDefinition): number =>
  refusalWait ?? (token === '/access_token' ? 0 : 300_000);

const usesCookies = ({ token }: OAuthDefinition) => token?.toLowerCase() === 'set-cookie';

const textAt = (place: string, { value, header }: TokenAnswer) =>
  place.startsWith('/') ? scalarText(new Pointer(place).first(value)) : (header(place.toLowerCase()) ?? undefined);

interface Cookie {
  readonly value: string;
  /** In ms. Infinite for a session cookie. */
  readonly lifetime: number;
}

/** Returns the cookies by name, without those that the answer deletes (RFC 6265, section 5.3). */
function cookiesOf({ cookies, header }: TokenAnswer): Map<string, Cookie> {
  const values = new Map<string, Cookie>();
  const now = Date.parse(header('date') ?? '') || Date.now();
  for (const cookie of cookies) {
    const [, name = '', value = ''] = /^([^=;]+)=([^;]*)/.exec(cookie)?.map((part) => part.trim()) ?? [];
    const maxAge = /;\s*max-age=(-?\d+)/i.exec(cookie)?.[1];
    const expires = Date.parse(/;\s*expires=([^;]*)/i.exec(cookie)?.[1] ?? '');
    const lifetime = maxAge === undefined ? expires - now : Number(maxAge) * 1000;
    if (value === '' || lifetime <= 0) values.delete(name);
    else values.set(name, { value, lifetime: lifetime || Number.POSITIVE_INFINITY });
  }
  return values;
}

/** Returns the token and its secret parts, or undefined if the answer has no token. */
export function readToken(
  definition: OAuthDefinition,
  answer: TokenAnswer,
): { text: string; secrets: string[] } | undefined {
  const { token } = definition;
  // A login form sets its cookie in a redirect.
  if (answer.status >= (token === undefined || token.startsWith('/') ? 300 : 400)) return undefined;
  const cookies = usesCookies(definition) ? cookiesOf(answer) : undefined;
  const joined = cookies && [...cookies].map(([name, { value }]) => `${name}=${value}`).join('; ');
  const text = joined ?? (token === undefined ? answer.fields.access_token : textAt(token, answer));
  if (typeof text !== 'string' || !(token === undefined ? /^[!-~]+$/ : /^[!-~][ -~]*$/).test(text)) return undefined;
  return {
    text,
    secrets: cookies ? [...cookies.values()].map(({ value }) => value) : [text.slice(text.lastIndexOf(' ') + 1)],
  };
}

/** Returns the lifetime of the token, in ms. Without a stated one, the token is used until it is rejected. */
export function lifetimeOf(definition: OAuthDefinition, answer: TokenAnswer, advise: (text: string) => void): number {
  const { expiresIn } = definition;
  const stated = parseDuration(expiresIn) ?? 1000 * Number(textAt(expiresIn ?? '/expires_in', answer));
  if (stated > 0) return stated;
  if (expiresIn !== undefined) advise(NO_LIFETIME);
  if (!usesCookies(definition)) return Number.POSITIVE_INFINITY;
  // Any of the cookies may be the session's.
  const lifetimes = new Set([...cookiesOf(answer).values()].map(({ lifetime }) => lifetime));
  if (lifetimes.size > 1) advise(SEVERAL_LIFETIMES);
  return Math.min(...lifetimes);
}

/** Adds the token to the headers of a request. Cookies join those of the source's `headers`. */
export function addToken(definition: OAuthDefinition, token: string, headers: Record<string, string>): void {
  const { send = usesCookies(definition) ? { cookie: '{$token}' } : { authorization: 'Bearer {$token}' } } = definition;
  for (const [given, template] of Object.entries(send)) {
    const name = given.toLowerCase();
    const value = template.replaceAll('{$token}', () => token);
    headers[name] = name === 'cookie' && headers.cookie ? `${headers.cookie}; ${value}` : value;
  }
}
