// Whether a login has succeeded, where its token is in the answer, and how requests carry it.
import { parseDuration } from '../../../options/units.js';
import type { OAuthDefinition } from '../../kinds/oauth.js';
import { compileBody, compileHeaders } from '../error-rules.js';
import { Pointer, scalarText } from '../pointer.js';
import { CookieJar } from './cookies.js';
import type { AccessToken } from './refresh-token.js';
import type { TokenAnswer } from './token-endpoint.js';

const NO_LIFETIME =
  'the login has no number of seconds at "oauth.expiresIn"; correct it, or set a duration such as "30m"';
const SEVERAL_LIFETIMES =
  'the cookies of the login have different lifetimes, and the shortest counts; to log in less often, set "oauth.sessionCookie" or "oauth.expiresIn"';

/** Returns the first wait after a refused login, in ms. A server may lock an account after a few wrong passwords. */
export const refusalWaitOf = ({ refusalWait = 300_000 }: OAuthDefinition): number => refusalWait;

const usesCookies = ({ token }: OAuthDefinition) => token?.toLowerCase() === 'set-cookie';

const textAt = (place: string, { value, header }: TokenAnswer) =>
  place.startsWith('/') ? scalarText(new Pointer(place).first(value)) : (header(place.toLowerCase()) ?? undefined);

/** Whether an answer meets the conditions of `success`, or no such conditions exist. */
function meetsSuccess({ success }: OAuthDefinition, { status, header, value }: TokenAnswer): boolean {
  if (success === undefined) return true;
  // A negated condition holds for a missing value, which must not turn an HTML page into a success.
  if (success.when !== undefined && value === undefined) return false;
  const hasHeaders = compileHeaders(success.headers ?? {});
  return (success.status?.includes(status) ?? true) && hasHeaders(header) && compileBody(success)(value);
}

function isSuccessful(definition: OAuthDefinition, answer: TokenAnswer): boolean {
  const { token, success } = definition;
  // A login form sets its cookie in a redirect.
  const isUsualStatus = answer.status < (token === undefined || token.startsWith('/') ? 300 : 400);
  return (isUsualStatus || success?.status !== undefined) && meetsSuccess(definition, answer);
}

/** Returns undefined if the login has failed or its answer has no token. */
export function readToken(definition: OAuthDefinition, answer: TokenAnswer): AccessToken['value'] | undefined {
  const { token, url, sessionCookie } = definition;
  if (!isSuccessful(definition, answer)) return undefined;
  if (usesCookies(definition)) {
    const jar = new CookieJar(answer, url, sessionCookie);
    return jar.lifetimes.length > 0 ? jar : undefined;
  }
  const text = token === undefined ? answer.fields.access_token : textAt(token, answer);
  const pattern = token === undefined ? /^[!-~]+$/ : /^[!-~][ -~]*$/;
  return typeof text === 'string' && pattern.test(text) ? text : undefined;
}

export const secretsOf = (value: AccessToken['value']): string[] =>
  value instanceof CookieJar ? value.secrets : [value.slice(value.lastIndexOf(' ') + 1)];

/** Describes an answer for which `readToken` has returned nothing. */
export function describeRefusal(definition: OAuthDefinition, answer: TokenAnswer): string {
  const { token, success, sessionCookie = token ?? 'access_token' } = definition;
  const { error } = answer.fields;
  const code = typeof error === 'string' && /^[a-z_]{1,40}$/.test(error) ? ` (${error})` : '';
  const answered = `the token endpoint answered ${answer.status}${code}`;
  if (!meetsSuccess(definition, answer)) return `${answered}, which does not match "oauth.success"`;
  if (answer.status < 300 || success?.status !== undefined) return `${answered} without "${sessionCookie}"`;
  // Many servers set cookies in every response.
  const hasToken = token !== undefined && !usesCookies(definition) && Boolean(textAt(token, answer));
  return hasToken ? `${answered} with "${token}"; if that is a success, set "oauth.success.status"` : answered;
}

/** Returns the lifetime of the token, in ms. Without a stated one, the token is used until it is rejected. */
export function lifetimeOf(
  { expiresIn }: OAuthDefinition,
  answer: TokenAnswer,
  value: AccessToken['value'],
  advise: (text: string) => void,
): number {
  const stated = parseDuration(expiresIn) ?? 1000 * Number(textAt(expiresIn ?? '/expires_in', answer));
  if (stated > 0) return stated;
  if (expiresIn !== undefined) advise(NO_LIFETIME);
  if (!(value instanceof CookieJar)) return Number.POSITIVE_INFINITY;
  // Any of the cookies may be the session's.
  const lifetimes = new Set(value.lifetimes);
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
