// Reads the headers in which servers state their rate limits: Retry-After (RFC 9110, section 10.2.3), the three
// generations of the IETF draft "RateLimit header fields for HTTP", and the vendors' X-RateLimit forms.

export type Header = (name: string) => string | null;

/** A pause in ms, or `unknown` for a rate limit without a stated duration. */
export type Pause = number | 'unknown';

/** Pairs of the headers with the remaining requests and with the time until the quota is renewed. */
const QUOTA_HEADERS = [
  ['x-ratelimit-remaining', 'x-ratelimit-reset-after'],
  ['x-ratelimit-remaining', 'x-ratelimit-reset'],
  ['x-rate-limit-remaining', 'x-rate-limit-reset'],
  ['ratelimit-remaining', 'ratelimit-reset'],
  ['x-ratelimit-remaining-requests', 'x-ratelimit-reset-requests'],
  ['x-ratelimit-remaining-tokens', 'x-ratelimit-reset-tokens'],
] as const;
const RETRY_HEADERS = ['retry-after', 'x-retry-after', 'x-ratelimit-retry-after', 'x-rate-limit-retry-after-seconds'];

export const REDIRECTS = [301, 302, 303, 307, 308];

/** Difference between two statements of the same time, each in whole seconds, in ms. */
const ROUNDING = 3000;

const isRejection = (status: number) => status === 429 || status === 418;

const NUMBER = /^\d+(\.\d+)?$/;
const UNITS: Readonly<Record<string, number>> = { ms: 1, s: 1000, m: 60_000, h: 3_600_000 };
const WITH_UNITS = /(\d+(?:\.\d+)?)(ms|s|m|h)/g;

/** Parses an HTTP date or an ISO 8601 time. Without a zone, `Date.parse` would read local time instead of UTC. */
const timeOf = (text: string): number => Date.parse(/(Z|GMT|UTC|[+-]\d\d:?\d\d)$/i.test(text) ? text : `${text}Z`);

/** Converts seconds, a Unix time in seconds or ms, a duration such as `6m0s` or a date to the time to wait, in ms. */
export function waitOf(given: string | null | undefined, header: Header): number | undefined {
  const text = given?.trim() ?? '';
  // Absolute times are compared with the server's clock, because the local clock may differ.
  const now = () => timeOf(header('date') ?? '') || Date.now();
  let wait: number;
  if (NUMBER.test(text)) {
    const number = Number(text);
    wait = number > 1e12 ? number - now() : number > 1e9 ? number * 1000 - now() : number * 1000;
  } else if (text !== '' && text.replaceAll(WITH_UNITS, '') === '') {
    wait = [...text.matchAll(WITH_UNITS)].reduce((sum, [, count, unit]) => sum + Number(count) * UNITS[unit!]!, 0);
  } else wait = timeOf(text) - now();
  return Number.isNaN(wait) ? undefined : Math.max(0, wait);
}

/** A quota that a response reports. `reset` is the time until it is renewed, if that is stated. */
interface Quota {
  readonly left: number;
  readonly reset: number | undefined;
}

function quotasOf(header: Header): Quota[] {
  const pairs: (string | null | undefined)[][] = QUOTA_HEADERS.map((names) => names.map(header));
  // Either `limit=100, remaining=0, reset=5`, or one `"name";r=0;t=5` per policy.
  const field = header('ratelimit')?.replaceAll(/"(?:[^"\\]|\\.)*"/g, '') ?? '';
  for (const policy of /\bremaining=/.test(field) ? [field] : field.split(','))
    pairs.push([/\b(?:r|remaining)=(\d+)/, /\b(?:t|reset)=(\d+)/].map((name) => name.exec(policy)?.[1]));
  return pairs.flatMap(([left, reset]) =>
    NUMBER.test(left?.trim() ?? '') ? { left: Number(left), reset: waitOf(reset, header) } : [],
  );
}

/** Hides a Retry-After that only repeats the reset of a quota with requests left. Flask-Limiter adds one to every response. */
function withoutRepeatedReset(header: Header): Header {
  const wait = waitOf(header('retry-after'), header);
  const repeats = ({ left, reset }: Quota) => left >= 1 && reset !== undefined && Math.abs(reset - wait!) <= ROUNDING;
  return wait !== undefined && wait > ROUNDING && quotasOf(header).some(repeats)
    ? (name) => (name === 'retry-after' ? null : header(name))
    : header;
}

/**
 * Returns how long a response asks the client to send no requests, or undefined if it asks for no pause.
 * @param sent The real status, if an error rule has replaced it.
 * @param isTrusted Whether the source declares that every Retry-After counts.
 */
export function requestedPause(status: number, given: Header, sent = status, isTrusted = false): Pause | undefined {
  // The secondary rate limit of GitHub answers 403 while the quota has requests left.
  const isMeant = isTrusted || sent === 403 || isRejection(status) || isRejection(sent);
  const header = isMeant ? given : withoutRepeatedReset(given);
  const isError = status >= 400;
  const inMs = header('retry-after-ms');
  if (isError && NUMBER.test(inMs ?? '')) return Number(inMs);
  const after = isError ? RETRY_HEADERS.map(header).find((text) => text !== null) : undefined;
  const stated = waitOf(after, header);
  if (stated !== undefined) return stated;
  const beforeRedirect = REDIRECTS.includes(status) && waitOf(header('retry-after'), header);
  if (beforeRedirect) return beforeRedirect;
  const quotas = quotasOf(header).filter(({ left }) => left < 1);
  const resets = quotas.flatMap(({ reset }) => reset ?? []);
  if (resets.length > 0) return Math.max(...resets);
  // A token bucket reports an empty quota on every success, and its errors have other causes too.
  const isLimited = isRejection(status) || (status === 403 && quotas.length > 0);
  return isLimited || after !== undefined ? 'unknown' : undefined;
}
