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

/** Returns the values by name, without the cookies that the answer deletes (RFC 6265, section 5.3). */
function cookiesOf({ cookies, header }: TokenAnswer): Map<string, string> {
  const values = new Map<string, string>();
  const now = Date.parse(header('date') ?? '') || Date.now();
  for (const cookie of cookies) {
    const [, name = '', value = ''] = /^([^=;]+)=([^;]*)/.exec(cookie)?.map((part) => part.trim()) ?? [];
    const maxAge = /;\s*max-age=(-?\d+)/i.exec(cookie)?.[1];
    const expires = Date.parse(/;\s*expires=([^;]*)/i.exec(cookie)?.[1] ?? '');
    if (value === '' || (maxAge === undefined ? expires < now : Number(maxAge) <= 0)) values.delete(name);
    else values.set(name, value);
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
  const joined = cookies && [...cookies].map((pair) => pair.join('=')).join('; ');
  const text = joined ?? (token === undefined ? answer.fields.access_token : textAt(token, answer));
  if (typeof text !== 'string' || !(token === undefined ? /^[!-~]+$/ : /^[!-~][ -~]*$/).test(text)) return undefined;
  return { text, secrets: cookies ? [...cookies.values()] : [text.slice(text.lastIndexOf(' ') + 1)] };
}

/** Returns the lifetime of the token, in ms. Without a stated one, the token is used until it is rejected. */
export function lifetimeOf({ expiresIn = '/expires_in' }: OAuthDefinition, answer: TokenAnswer): number {
  const seconds = Number(textAt(expiresIn, answer));
  return seconds > 0 ? seconds * 1000 : Number.POSITIVE_INFINITY;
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
