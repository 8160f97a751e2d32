import { either, section } from '../../options/containers.js';
import { asDictionary, type Dictionary, isObject, type Path } from '../../options/json.js';
import type { ValueOf } from '../../options/option.js';
import { choice, duration, flag, integer, nonEmpty, plain, rate } from '../../options/values.js';
import { type Problems, paramsOf, type TemplateCheck } from '../template-check.js';
import { bodyFormatOf } from './body-format.js';
import { checkEndpoint, credentialsOf, endpointOf, endpointOptions } from './endpoint.js';
import { checkRules, serviceErrors } from './errors.js';
import type { ServiceOf, SourceKind } from './kind.js';
import { checkSnapshots, feedOptions, keepalives, locations, stateOptions } from './selection.js';
import { address, pointer, refuseKeys, TEN_YEARS } from './values.js';

export const DEFAULT_MAX_PAGES = 100;

const sourceOptions = {
  http: address('Base URL of an HTTP API.'),
  ...endpointOptions,
  budget: rate(
    'a number of requests and a period, such as "5000/1h" or "10/1s"',
    'Maximum number of requests in any period of this length, such as `"5000/1h"` or `"25/1d"`. Every page, redirect and 304 counts.',
  )
    .convert(({ count, per }) => ({ requests: count, per }))
    .required(),
  burst: integer(
    1,
    1_000_000,
    'Requests that may be sent without a pause. The sustained rate is 95% of the budget that the burst leaves. Use `1` for even spacing.',
  ).having({ defaultText: 'a tenth of the budget' }),
  concurrency: integer(1, 1000, 'Maximum number of requests in progress.').default(4),
  maxUrls: integer(
    1,
    1_000_000,
    'Maximum number of polled URLs and batched keys. Further requests fail with `LIMIT_EXCEEDED`.',
  ).default(10_000),
  maxStreams: integer(
    1,
    100_000,
    'Maximum number of open event streams. Further requests fail with `LIMIT_EXCEEDED`.',
  ).default(100),
  keepalives,
  saveResults: flag('The default of `saveResults` for the polled services of this source.').with({ default: false }),
  maxSavedAge: duration('The default of `maxSavedAge` for the services of this source.', TEN_YEARS),
};
type Values = ValueOf<typeof sourceOptions>;

const serviceOptions = {
  path: nonEmpty('a path that starts with "/"', 'Template of the path and query, which is appended to the base URL.')
    .with({ pattern: '^/', writeOnly: true })
    .having({ isTemplate: true })
    .required(),
  post: plain<unknown>(
    'Template of the [body](source-reference.md#request-bodies), which makes the request a POST.',
  ).having({
    isTemplate: true,
    secret: 'value',
  }),
  errors: serviceErrors,
  ...stateOptions,
  emptyBody: choice(
    ['stale', 'empty'],
    'What a success with an empty body means: `"stale"` keeps the last state, and `"empty"` is an [empty list](source-reference.md#empty-lists).',
  ).having({ defaultText: '`"stale"`' }),
  next: either(
    '"link", "none", or an object with "url", "cursor", "offset" or "page"',
    'How to find the [next page](source-reference.md#pagination): `"link"`, `"none"`, or an object with `url`, `cursor`, `offset` or `page`.',
    choice(['link', 'none']),
    section('', {
      url: pointer('Location of the URL of the next page.'),
      cursor: pointer('Location of the value for {$cursor}.'),
      offset: integer(0, 1, 'The number of the first item. {$cursor} then counts items.'),
      page: integer(0, 1, 'The number of the first page. {$cursor} then counts pages.'),
      total: pointer('Location of the number of items in the whole list.'),
      more: pointer('Location of a flag that says whether there is a next page.'),
    }),
  ).having({ defaultText: '`"link"` with `each`' }),
  maxPages: integer(1, 10_000, 'Maximum number of pages. A longer list makes the stream stale.').default(
    DEFAULT_MAX_PAGES,
  ),
  batch: section('Requests the keys of many streams at once.', {
    key: nonEmpty('a string', "Template of a stream's key in `{$keys}`.").required(),
    at: locations('Location of that key in each item of the response.').required(),
    size: integer(1, 10_000, 'Maximum number of keys per request.').default(100),
    separator: nonEmpty('a string', 'The text between two keys. If it is set, a form has one field for all keys.').with(
      { default: ',' },
    ),
  }).having({ isTemplate: true }),
  once: flag('Ends the stream after one complete response.'),
  stream: choice(
    ['sse', 'lines'],
    'Reads the response as server-sent events (`"sse"`) or JSON lines (`"lines"`) instead of polling.',
  ),
  resumes: flag(
    'Whether the server [continues after `Last-Event-ID`](source-reference.md#event-streams). Otherwise every reconnection is a gap, and a table is loaded again. With `false`, the ID is never sent.',
  ).having({ defaultText: 'not assumed' }),
  until: nonEmpty('a string', 'The text of the message that completes an event stream, such as `"[DONE]"`.'),
  ...feedOptions,
};

/** Whether the `source` of a service has a request that may have an effect. Only the service's own `retry` repeats it. */
export const postsOnce = (given: unknown): boolean =>
  asDictionary(given).once === true && asDictionary(given).post !== undefined;

const WITH_CURSOR = ['cursor', 'offset', 'page'];
const ONLY_FOR_POLLS = [...Object.keys(stateOptions), 'emptyBody', 'next', 'maxPages', 'batch'];
const ONLY_FOR_STREAMS = [...Object.keys(feedOptions), 'until'];

function checkMode(problems: Problems, at: Path, given: Dictionary, source: Dictionary): void {
  const { stream, every, once, each, key, batch, next, topic, messages } = given;
  const report = (message: string, ...keys: string[]) => problems.report([...at, ...keys], message);
  if (stream === undefined) refuseKeys(problems, at, given, ONLY_FOR_STREAMS, 'requires "stream"');
  else refuseKeys(problems, at, given, ONLY_FOR_POLLS, 'cannot be combined with "stream"');
  if ('resumes' in given && stream !== 'sse') problems.report([...at, 'resumes'], 'requires "stream": "sse"', 'key');
  if (stream !== undefined) {
    if (source.module === undefined && (topic === undefined) !== (asDictionary(messages).topic === undefined)) {
      report('set "topic" and "messages.topic" together');
    }
    return;
  }
  if (every === undefined && once !== true) report('the required key "every" is missing');
  else if (every !== undefined && once === true) report('cannot be combined with "once"', 'every');
  if (batch === undefined && (each === undefined ? key !== undefined : key === undefined && once !== true))
    report('set "each" and "key" together');
  if (given.saveResults === true && once === true) report('cannot be combined with "once"', 'saveResults');
  if ('maxSavedAge' in given && (once === true || (given.saveResults ?? source.saveResults) !== true))
    report('requires "saveResults"', 'maxSavedAge');
  if (batch !== undefined && once === true) report('cannot be combined with "batch"', 'once');
  if (each !== undefined || source.module !== undefined) {
    if (!isObject(next)) return;
    if (['url', ...WITH_CURSOR].filter((name) => name in next).length !== 1)
      report('set exactly one of "url", "cursor", "offset" and "page"', 'next');
    if (each === undefined && ('offset' in next || 'page' in next || 'total' in next))
      report('requires "each", to count the items', 'next');
  } else
    for (const name of ['next', 'batch', 'where', 'removed', 'missing', 'emptyBody'])
      if (name in given && !(name === 'next' && next === 'none')) report('requires "each"', name);
}

function checkTemplates(problems: Problems, at: Path, given: Dictionary, templates: TemplateCheck): void {
  const { path, post, batch, next, topic } = given;
  const hasCursor = WITH_CURSOR.some((name) => name in asDictionary(next));
  const fields = [...(batch === undefined ? [] : ['$keys']), ...(hasCursor ? ['$cursor'] : [])];
  const used = [
    ...templates.text([...at, 'path'], path, [...fields, '$now']),
    ...templates.json([...at, 'post'], post, [...fields, '$now', ...(batch === undefined ? [] : ['$key'])]),
  ];
  templates.text([...at, 'topic'], topic);
  templates.text([...at, 'batch', 'key'], asDictionary(batch).key);
  for (const field of fields) {
    if (used.includes(field) || (field === '$keys' && used.includes('$key'))) continue;
    problems.report([...at, field === '$keys' ? 'batch' : 'next'], `"path" or "post" must contain {${field}}`);
  }
  if (typeof path === 'string' && /[#\\\p{Cc}]|%(?![\da-f]{2})/iu.test(path)) {
    problems.report([...at, 'path'], 'percent-encode "#", "\\", "%" and control characters in a path');
  }
}

function checkBody(problems: Problems, at: Path, post: unknown, source: Dictionary): void {
  const format = bodyFormatOf(asDictionary(source.headers));
  if (post === undefined || format === 'json') return;
  if (format === 'form' && !isObject(post)) problems.report(at, 'must be an object with the fields of the form');
  // No encoding is known that would keep a value from changing the meaning of the text.
  if (format === 'text' && (typeof post !== 'string' || paramsOf(post).length > 0)) {
    problems.report(at, 'must be a string without params, because the Content-Type is neither JSON nor a form');
  }
}

function build({ http, budget, burst, saveResults: _, maxSavedAge: __, ...values }: Values) {
  const endpoint = endpointOf(http, values);
  return {
    kind: 'http' as const,
    ...values,
    ...endpoint,
    url: endpoint.url.replace(/\/$/, ''),
    budget: { ...budget, burst: burst ?? Math.max(1, Math.floor(budget.requests / 10)) },
  };
}

export const http = {
  name: 'http' as const,
  title: 'HTTP sources',
  source: {
    options: sourceOptions,
    check(problems, at, given) {
      checkEndpoint(problems, at, given, 'http', 'http');
      if (typeof given.burst === 'number' && given.burst > Number.parseInt(String(given.budget), 10)) {
        problems.report([...at, 'burst'], 'must not be more than the number of requests in "budget"');
      }
    },
    build,
    credentials: (values: Values) => credentialsOf(values.http, values),
  },
  service: {
    options: serviceOptions,
    check(problems, at, given, templates, source) {
      checkMode(problems, at, given, source);
      checkRules(problems, at, given.errors, source, given.stream !== undefined);
      checkSnapshots(problems, [...at, 'messages'], given.messages, source);
      checkTemplates(problems, at, given, templates);
      checkBody(problems, [...at, 'post'], given.post, source);
    },
    hasKeys: ({ key, messages }) => (key ?? asDictionary(messages).key) !== undefined,
  },
} satisfies SourceKind;

export type HttpSourceDefinition = Readonly<ReturnType<typeof build>>;
export type HttpServiceDefinition = ServiceOf<typeof http>;
