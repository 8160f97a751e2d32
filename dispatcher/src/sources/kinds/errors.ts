import { either, list, section } from '../../options/containers.js';
import { asDictionary, asList, type Dictionary, type Path } from '../../options/json.js';
import type { Out } from '../../options/option.js';
import { choice, integer, nonEmpty } from '../../options/values.js';
import type { Problems } from '../template-check.js';
import { headerMatch, match, pointer } from './values.js';

// An object literal with this key would look like a promise to the linter.
const THEN = 'then';

const status = integer(100, 599, '');
const STATUSES = 'an HTTP status, or a list of them';

/** The conditions by which a rule or a login recognizes a response. */
export const responseConditions = {
  status: either(
    STATUSES,
    'The status of the response, or a list of statuses.',
    status.convert((one): readonly number[] => [one]),
    list(STATUSES, '', status),
  ),
  has: pointer('A location at which the body has a value other than null.'),
  when: match('Values that the body must have.'),
  headers: headerMatch('Values that the headers of the response must have.'),
};

export function requireCondition(given: unknown, at: Path, report: (at: Path, message: string) => void): void {
  const { status, headers, has, when } = asDictionary(given);
  if ((status ?? headers ?? has ?? when) === undefined) report(at, 'set "status", "headers", "has" or "when"');
}

const rule = section('A kind of response or message, and the reaction to it.', {
  ...responseConditions,
  [THEN]: choice(['data', 'empty', 'pause', 'retry', 'refuse', 'renew'], 'The reaction.').required().storedAs('action'),
  secondsFrom: nonEmpty(
    'a header name or a JSON Pointer',
    'The header or location that states the duration of the pause.',
  ),
  message: pointer('Location of the error text, which subscribers then see.'),
  topic: pointer('Location of the topic that an error of a feed refers to.'),
}).checking(requireCondition);

export const errors = either(
  'a list of rules',
  '[Rules](source-reference.md#error-rules) that recognize errors by status, header or content. The first rule that matches applies.',
  list('a list of rules', '', rule),
  section('One rule that refuses the named topic, for messages that have a value at "message".', {
    when: match('Values that every error message has.'),
    topic: pointer('Location of the refused topic.'),
    message: pointer('Location of the error text.').required(),
  }),
);

export const serviceErrors = list(
  'a list of rules',
  '[Rules](source-reference.md#error-rules) of this service, which precede those of its source.',
  rule,
);

export type ErrorRule = Out<typeof rule>;

export function errorRulesOf(given: Out<typeof errors> = []): readonly ErrorRule[] {
  return 'message' in given ? [{ ...given, has: given.message, action: 'refuse' }] : given;
}

/**
 * Checks the `errors` of a source or service.
 * @param source The entry in `sources`.
 * @param isFeed Whether the rules concern only messages, which are no complete results.
 */
export function checkRules(problems: Problems, at: Path, rules: unknown, source: Dictionary, isFeed: boolean): void {
  for (const [index, each] of asList(rules).entries()) {
    const action = asDictionary(each)[THEN];
    const path = [...at, 'errors', index, THEN];
    if (action === 'renew' && source.oauth === undefined) problems.report(path, '"renew" requires "oauth"');
    if (action === 'empty' && isFeed)
      problems.report(path, '"empty" applies only to polls; a feed empties its table with "messages.snapshot"');
  }
}
