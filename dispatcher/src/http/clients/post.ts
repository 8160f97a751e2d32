import { setImmediate as nextTurn } from 'node:timers/promises';
import { Flag, type Meta, paramsKey, TrunklineError, Type } from '@trunkline/proto/internal';
import type { AdminContext } from '../../admin/context.js';
import { keyOf } from '../../params/rule.js';
import { PushTarget, sliceLength } from '../../protocol/push-target.js';
import { noOwner, type PushedEvent, type PushOutcome } from '../../protocol/pushes.js';
import type { Service } from '../../streams/services.js';
import { type PublishedLine, pushedLine } from '../json-lines/published-line.js';
import { invalidOption, type Options } from './options.js';
import { pooledMessage } from './pooled-bytes.js';
import { contentOf, eachLine } from './publish.js';
import type { Route } from './routes.js';
import { resolveTarget, type TargetUser } from './targets.js';

/** What a URL gives to its events under one definition of the service. */
interface UrlValues {
  readonly meta: Partial<Meta> | undefined;
  /** Parsed on first use, because a batch may not need them. */
  params: string | undefined;
}

/**
 * Kept for repeated URLs, because parsing the params takes as long as delivering the event. By definition first, so that
 * a kept URL does not keep an old one in memory.
 */
const urlValues = new WeakMap<Service['definition'], WeakMap<Options, UrlValues>>();

function valuesOf(options: Options, { definition }: Service): UrlValues {
  let byUrl = urlValues.get(definition);
  if (byUrl === undefined) {
    byUrl = new WeakMap();
    urlValues.set(definition, byUrl);
  }
  const known = byUrl.get(options);
  if (known !== undefined) return known;
  const [key, tag] = [options.text('key'), options.text('tag')];
  const values = { meta: key + tag === '' ? undefined : { key, tag }, params: undefined };
  byUrl.set(options, values);
  return values;
}

/** The events of one post to a pushed service. Each is checked before any is delivered. */
export class Post {
  /** The reason why the first event that was not accepted has failed. */
  error: TrunklineError | undefined = undefined;
  private readonly target: PushTarget;
  private readonly options: Options;
  private readonly events: PushedEvent[] = [];
  private readonly sequences: (number | null)[] = [];
  private accepted = 0;
  private subscribed = 0;
  private readonly url: UrlValues;

  /** @throws TrunklineError if the user cannot post to the route's service. */
  constructor(
    private readonly dispatcher: AdminContext,
    user: TargetUser,
    { target, options }: Route,
  ) {
    const code = resolveTarget(dispatcher.configuration, user, 'provide', target);
    const owner = dispatcher.owners.find(code);
    if (owner?.kind === 'queue')
      throw invalidOption(`${code} is a queue: post to /queues/${owner.queue.by === 'amqp' ? 'NAME' : code}`);
    this.target = new PushTarget(dispatcher.registry, user, code);
    this.options = options;
    this.url = valuesOf(options, this.target.service);
  }

  /** @throws TrunklineError if the event is invalid or forbidden. */
  parseEvent(bytes: Uint8Array, json: boolean): void {
    const content = contentOf(bytes, json);
    this.add(this.urlParams, content);
  }

  /** @throws TrunklineError if a line is invalid or forbidden. */
  parseLines(body: Buffer): Promise<void> {
    return eachLine(body, (bytes) => {
      const line = pushedLine(bytes);
      if (line === undefined) return;
      this.add(line.params === undefined ? this.urlParams : this.lineParams(line.params), line.content, line.meta);
    });
  }

  private get urlParams(): string {
    const { url, target, options } = this;
    url.params ??= target.streamParams(paramsKey(options.postParams(target.service.paramsSchema?.rule)));
    return url.params;
  }

  /** A backend may name the recipient in the URL, and pass on lines that it has not written itself. */
  private lineParams(given: unknown): string {
    const params = this.target.streamParams(keyOf(given));
    if (!this.options.hasParams || params === this.urlParams) return params;
    const remedy = 'omit them from the line, or omit them from the URL to post to several streams';
    throw new TrunklineError('PARAMS_INVALID', `the params differ from those of the URL: ${remedy}`);
  }

  private add(params: string, { body, json }: PublishedLine, meta?: Partial<Meta>): void {
    const { target, url } = this;
    const { code } = target;
    target.authorize(params);
    const header = { type: Type.RESPONSE, code, flags: json ? Flag.JSON : 0 };
    const message = pooledMessage(header, body, meta && url.meta ? { ...url.meta, ...meta } : (meta ?? url.meta));
    this.events.push(target.event(params, message));
  }

  /** Delivers the events in order, in slices between which other work can run. */
  async deliver(timeout: number): Promise<void> {
    const { events, sequences } = this;
    const { code } = this.target;
    const { core, pushes } = this.dispatcher;
    const deadline = pushes.deadlineOf(timeout);
    while (sequences.length < events.length) {
      if (sequences.length > 0) await nextTurn();
      // A reload may not have reached the streams yet.
      if (core.bulkTasks.behind) await core.bulkTasks.settled();
      const start = sequences.length;
      const slice = events.slice(start, start + sliceLength(core, events, start));
      const outcomes =
        pushes.router?.push(code, slice, deadline - core.now()) ?? pushes.acceptAll(code, slice, deadline);
      for (const outcome of Array.isArray(outcomes) ? outcomes : await outcomes) this.count(outcome);
    }
  }

  private count(outcome: PushOutcome): void {
    if (outcome === 'unowned' || outcome instanceof TrunklineError) {
      this.error ??= outcome === 'unowned' ? noOwner() : outcome;
      this.sequences.push(null);
      return;
    }
    this.sequences.push(outcome.sequence);
    this.accepted++;
    if (outcome.hasSubscribers) this.subscribed++;
  }

  reply(isLines: boolean): object {
    const { accepted, subscribed, sequences } = this;
    return isLines ? { accepted, subscribed, sequences } : { accepted, subscribed, sequence: sequences[0] };
  }
}
