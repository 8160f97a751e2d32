// Where a token is in the answer of its endpoint, and how requests carry it.
import type { OAuthDefinition } from '../../kinds/oauth.js';
import { Pointer, scalarText } from '../pointer.js';
import type { TokenAnswer } from './token-endpoint.js';

/** Whether the endpoint is declared to differ from OAuth. Such servers often lock an account after a few failures. */
export const isLogin = ({ token, expiresIn, send }: OAuthDefinition): boolean =>
  (token ?? expiresIn ?? send) !== undefined;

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
export function lifetimeOf(definition: OAuthDefinition, answer: TokenAnswer): number {
  const seconds = Number(textAt(definition.expiresIn ?? '/expires_in', answer));
  if (seconds > 0) return seconds * 1000;
  if (!usesCookies(definition)) return Number.POSITIVE_INFINITY;
  // Any of the cookies may be the session's.
  return Math.max(...[...cookiesOf(answer).values()].map(({ lifetime }) => lifetime));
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
