// The checked values of `format`. No regular expression here has ambiguous repetitions, so each takes linear time.

export interface Format {
  /** Completes the sentence "… must be". */
  readonly expected: string;
  /** Whether the values are too uniform to name an arbitrary file or host, so that a command may receive them. */
  readonly isPlain?: boolean;
  test(text: string): boolean;
  /** Continues `expected` for a refused text that may look right to its sender. */
  explain?(text: string): string;
}

const MINUTES_PER_DAY = 24 * 60;

function isDate(text: string): boolean {
  if (!/^\d{4}-\d\d-\d\d$/.test(text)) return false;
  const [year, month, day] = text.split('-').map(Number) as [number, number, number];
  const isLeapYear = year % 4 === 0 && (year % 100 !== 0 || year % 400 === 0);
  const days = [31, isLeapYear ? 29 : 28, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31][month - 1] ?? 0;
  return day >= 1 && day <= days;
}

function isTime(text: string): boolean {
  const found = /^([01]\d|2[0-3]):([0-5]\d):([0-5]\d|60)(?:\.\d+)?(?:z|([+-])([01]\d|2[0-3])(?::?([0-5]\d))?)$/i.exec(
    text,
  );
  if (found === null) return false;
  const [, hours, minutes, seconds, sign, offsetHours = 0, offsetMinutes = 0] = found;
  const offset = (Number(offsetHours) * 60 + Number(offsetMinutes)) * (sign === '-' ? -1 : 1);
  // A leap second is the last second of a day in UTC.
  return seconds !== '60' || (Number(hours) * 60 + Number(minutes) - offset + 1) % MINUTES_PER_DAY === 0;
}

const isDateTime = (text: string): boolean =>
  isDate(text.slice(0, 10)) && /[t\s]/i.test(text.charAt(10)) && isTime(text.slice(11));

const isDuration = (text: string): boolean =>
  /^P(?:\d+W|(?=.)(?:\d+Y)?(?:\d+M)?(?:\d+D)?(?:T(?=.)(?:\d+H)?(?:\d+M)?(?:\d+S)?)?)$/.test(text);

/** Whether a text consists of labels that are separated by dots, and neither start nor end with a hyphen. */
const hasLabels = (text: string): boolean => /^[a-z\d.-]+$/i.test(text) && !/^[.-]|\.[.-]|-\.|[.-]$/.test(text);

function isHostname(text: string): boolean {
  const name = text.endsWith('.') ? text.slice(0, -1) : text;
  return name.length <= 253 && hasLabels(name) && !/[^.]{64}/.test(name);
}

function isEmail(text: string): boolean {
  const [, local, domain = ''] = /^([\w.!#$%&'*+/=?^`{|}~-]+)@(.+)$/.exec(text) ?? [];
  return local !== undefined && !/^\.|\.\.|\.$/.test(local) && domain.includes('.') && hasLabels(domain);
}

const isIpv4 = (text: string): boolean =>
  /^(?:(?:0|[1-9]\d{0,2})\.){3}(?:0|[1-9]\d{0,2})$/.test(text) && text.split('.').every((part) => Number(part) < 256);

function isIpv6(text: string): boolean {
  if (text.length > 45) return false;
  const tail = text.lastIndexOf(':') + 1;
  const halves = (isIpv4(text.slice(tail)) ? `${text.slice(0, tail)}0:0` : text).split('::');
  const groups = halves.flatMap((half) => (half === '' ? [] : half.split(':')));
  const isComplete = halves.length === 1 ? groups.length === 8 : halves.length === 2 && groups.length < 8;
  return isComplete && groups.every((group) => /^[\da-f]{1,4}$/i.test(group));
}

/** Returns a character that a URI must have percent-encoded. Brackets may only enclose an IPv6 address as the host. */
function unescapedIn(text: string): string | undefined {
  const found = /^((?:[a-z][a-z\d+.-]*:)?\/\/(?:[^/?#@[]*@)?)\[([^\]]*)\](?::\d*)?(?=[/?#]|$)/i.exec(text);
  if (found !== null && !isIpv6(found[2]!)) return '[';
  const rest = found === null ? text : found[1] + text.slice(found[0].length);
  const at = rest.search(/[^\w.~!$&'()*+,;=:@/?#%-]|%(?![\da-f]{2})/i);
  if (at >= 0) return String.fromCodePoint(rest.codePointAt(at)!);
  return rest.indexOf('#') === rest.lastIndexOf('#') ? undefined : '#';
}

function explainUri(text: string): string {
  const character = unescapedIn(text)?.toWellFormed();
  if (character === undefined) return '';
  const name = /[\p{L}\p{N}\p{P}\p{S} ]/u.test(character)
    ? `the character ${JSON.stringify(character)}`
    : 'an invisible character';
  return `, in which ${name} is percent-encoded as ${encodeURIComponent(character)}`;
}

const isUriReference = (text: string): boolean => unescapedIn(text) === undefined;
const isUri = (text: string): boolean => /^[a-z][a-z\d+.-]*:[^?#]/i.test(text) && isUriReference(text);
const isUuid = (text: string): boolean => /^(?:urn:uuid:)?[\da-f]{8}(?:-[\da-f]{4}){3}-[\da-f]{12}$/i.test(text);
const isBase64 = (text: string): boolean => text.length % 4 === 0 && /^[a-z\d+/]*={0,2}$/i.test(text);
const isJsonPointer = (text: string): boolean => !/^[^/]|~(?![01])/.test(text);

/** Returns the check of a string format, or undefined if the format is only an annotation. */
export function formatNamed(name: string): Format | undefined {
  switch (name) {
    case 'date':
      return { test: isDate, isPlain: true, expected: 'a date such as 2030-01-31' };
    case 'time':
      return { test: isTime, isPlain: true, expected: 'a time with a time zone, such as 09:30:00Z' };
    case 'date-time':
      return {
        test: isDateTime,
        isPlain: true,
        expected: 'a date and time with a time zone, such as 2030-01-31T09:30:00Z',
      };
    case 'duration':
      return { test: isDuration, isPlain: true, expected: 'a duration in whole units, such as P1DT12H' };
    case 'email':
      return { test: isEmail, expected: 'an email address' };
    case 'hostname':
      return { test: isHostname, expected: 'a host name' };
    case 'ipv4':
      return { test: isIpv4, expected: 'an IPv4 address' };
    case 'ipv6':
      return { test: isIpv6, expected: 'an IPv6 address' };
    case 'uri':
      return { test: isUri, explain: explainUri, expected: 'an absolute URI' };
    case 'uri-reference':
      return { test: isUriReference, explain: explainUri, expected: 'a URI or a relative reference' };
    case 'uuid':
      return { test: isUuid, isPlain: true, expected: 'a UUID' };
    case 'byte':
      return { test: isBase64, expected: 'encoded in Base64' };
    case 'json-pointer':
      return { test: isJsonPointer, expected: 'a JSON Pointer' };
    default:
      return undefined;
  }
}
