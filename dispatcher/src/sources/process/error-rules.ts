import { isDeepStrictEqual } from 'node:util';
import { isObject } from '../../options/json.js';
import { type ErrorRule, errorRulesOf } from '../kinds/errors.js';
import type { MessageMatch } from '../kinds/values.js';
import type { Document } from './document.js';
import { compileMatch, Pointer, scalarText } from './pointer.js';
import { type Header, type Pause, requestedPause, waitOf } from './rate-limit.js';
import { excerptOf } from './source.js';

/** Statuses which mean that the request itself is wrong, unless it has worked before. */
const REFUSALS = [400, 404, 410, 414, 422];

type Meaning = 'data' | 'empty';

const isAccepting = ({ action }: ErrorRule): boolean => action === 'data' || action === 'empty';

export interface Verdict {
  /** `doubt` refuses a request that has never worked, and retries any other. */
  readonly action: Exclude<ErrorRule['action'], 'renew' | Meaning> | 'accept' | 'doubt';
  /** What a rule declares an accepted response to be. */
  readonly meaning?: Meaning;
  readonly problem: string;
  /** How long the whole source pauses. It can accompany any action. */
  readonly pause?: Pause | undefined;
  /** The topic that an error message of a feed names. */
  readonly topic?: string | undefined;
  /** The status of the HTTP response, if there was one. */
  readonly status?: number;
  /** Whether one of the source's `errors` has matched. */
  readonly isByRule?: boolean;
  /** Whether a rule has found that the access token is no longer valid. */
  readonly rejectsToken?: boolean;
  /** Whether the access token was rejected, and repeating the request at once would use a newer one. */
  readonly hasNewToken?: boolean;
  /** Whether no connection could be opened, which affects all requests alike. */
  readonly isUnreachable?: boolean;
}

const NO_HEADERS: Header = () => null;
const ACCEPT: Verdict = { action: 'accept', problem: '' };

/** Decides whether a response or message is an error, by the `errors` of its service and source and by its status. */
export class ErrorRules {
  private readonly rules;

  constructor(
    given: Parameters<typeof errorRulesOf>[0],
    private readonly redact: (text: string) => string,
    private readonly trustsRetryAfter = () => false,
  ) {
    this.rules = errorRulesOf(given).map((rule) => ({
      ...rule,
      hasBody: compileBody(rule),
      hasHeaders: rule.headers && compileHeaders(rule.headers),
    }));
  }

  /** Returns the verdict of the first rule that matches a message, or undefined if it is no error. */
  ofMessage({ value }: Document): Verdict | undefined {
    const verdict = this.rules.length === 0 ? undefined : this.match(value, undefined, NO_HEADERS);
    return verdict?.action === 'accept' ? undefined : verdict;
  }

  /** Whether a rule may need the whole body of a response with an error status, to accept it. */
  mayRead(status: number): boolean {
    const rules = this.rules.filter((rule) => rule.status?.includes(status) ?? true);
    // Without the body, "empty" would also take the responses that an earlier rule is meant for.
    const readsBody = rules.findIndex(({ when, has }) => when !== undefined || has !== undefined);
    return rules.some(
      (rule, index) => isAccepting(rule) && (rule.action !== 'empty' || (0 <= readsBody && readsBody <= index)),
    );
  }

  ofResponse(status: number, header: Header, document?: Document): Verdict {
    const verdict = this.match(document?.value, status, header);
    if (verdict !== undefined) return verdict;
    const pause = requestedPause(status, header, status, this.trustsRetryAfter());
    if (status < 400) return pause === undefined ? ACCEPT : { ...ACCEPT, pause };
    const problem = `the ${status === 407 ? 'proxy' : 'source'} answered ${status}`;
    if (pause !== undefined) return { action: 'pause', problem: `${problem} and asked for a pause`, pause };
    return { action: REFUSALS.includes(status) ? 'doubt' : 'retry', problem };
  }

  /**
   * Whether these rules may judge a result differently than the rules that have accepted it. Its headers are not retained.
   * @param status Undefined if only selected items are retained.
   */
  mayOverrule(previous: ErrorRules, status: number | undefined, { value }: Document): boolean {
    const candidatesOf = ({ rules }: ErrorRules) =>
      rules
        .filter((rule) =>
          status === undefined
            ? isAccepting(rule) || (rule.status?.some((each) => each < 300) ?? true)
            : (rule.status?.includes(status) ?? true) && rule.hasBody(value),
        )
        .map(({ hasBody, hasHeaders, ...rule }) => rule);
    return !isDeepStrictEqual(candidatesOf(previous), candidatesOf(this));
  }

  private match(value: unknown, status: number | undefined, header: Header): Verdict | undefined {
    // A negated condition holds for a missing value, which must not turn a 304 or the start of a stream into an error.
    const hasNoBody = value === undefined && status !== undefined && status < 400;
    const rule = this.rules.find(
      ({ status: statuses, when, action, hasBody, hasHeaders }) =>
        // A message of a feed is no result, so it cannot be an empty one.
        !(action === 'empty' && status === undefined) &&
        !(hasNoBody && when !== undefined) &&
        (statuses === undefined || statuses.includes(status!)) &&
        (hasHeaders === undefined || (status !== undefined && hasHeaders(header))) &&
        hasBody(value),
    );
    if (rule === undefined) return undefined;
    const { action, secondsFrom } = rule;
    const textAt = (pointer?: string) =>
      pointer === undefined ? undefined : scalarText(new Pointer(pointer).first(value));
    const text = rule.message === undefined ? undefined : (textAt(rule.message) ?? 'no text');
    const place = rule.headers === undefined ? '' : ` in the header ${Object.keys(rule.headers).join(' and ')}`;
    let problem = `the source answered ${status}${place && ` with an error${place}`}`;
    if (text !== undefined) problem = `the source reported: ${excerptOf(this.redact(text))}`;
    else if (status === undefined || status < 300) problem = `the source reported an error${place}`;
    const seconds = secondsFrom?.startsWith('/')
      ? textAt(secondsFrom)
      : secondsFrom && header(secondsFrom.toLowerCase());
    const pause =
      waitOf(seconds, header) ?? requestedPause(pausingStatus(rule, status), header, status, this.trustsRetryAfter());
    const verdict = { problem, pause, topic: textAt(rule.topic), isByRule: true };
    if (action === 'retry' && pause !== undefined && (status ?? 0) >= 400) return { ...verdict, action: 'pause' };
    if (action === 'data' || action === 'empty') return { ...verdict, action: 'accept', meaning: action };
    return action === 'renew' ? { ...verdict, action: 'retry', rejectsToken: true } : { ...verdict, action };
  }
}

/** Returns the status by which the rate limit headers are read. They apply whatever the rule's reaction is. */
function pausingStatus(rule: ErrorRule, status = 200): number {
  const { action, status: named } = rule;
  if (action === 'pause') return 429;
  // The Retry-After of a 202 says when one result will be ready, which is no reason to pause other requests.
  if (status < 400) return isAccepting(rule) || status === 202 ? status : 400;
  // A rule that names a status such as 429 overrules the pause that this status causes without any header.
  return named === undefined ? status : 400;
}

export function compileBody({ has, when }: Pick<ErrorRule, 'has' | 'when'>): (value: unknown) => boolean {
  const present = has === undefined ? undefined : new Pointer(has);
  const matches = compileMatch(when);
  return (value) => (present === undefined || (present.first(value) ?? null) !== null) && matches(value);
}

export function compileHeaders(wanted: MessageMatch): (header: Header) => boolean {
  const tests = Object.entries(wanted).map(([name, condition]) => ({
    name: name.toLowerCase(),
    holds: compileMatch({ '/*': asText(condition) }),
  }));
  return (header) => tests.every(({ name, holds }) => holds(valuesOf(header(name))));
}

/** A repeated header arrives as one list, so a condition applies to the whole text and to each element. */
const valuesOf = (text: string | null) => (text === null ? [null] : [text, ...text.split(/\s*,\s*/)]);

/** Converts the numbers and booleans of a condition, because a header is text. */
function asText(condition: unknown): unknown {
  if (Array.isArray(condition)) return condition.map(asText);
  if (isObject(condition)) return 'not' in condition ? { not: asText(condition.not) } : condition;
  return condition === null ? null : String(condition);
}
