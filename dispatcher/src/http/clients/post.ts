import { setImmediate as nextTurn } from 'node:timers/promises';
import { Flag, HEADER_BYTES, type Meta, paramsKey, TrunklineError, Type } from '@trunkline/proto';
import type { AdminContext } from '../../admin/context.js';
import { keyOf } from '../../params/rule.js';
import { pushParamsOf, unknownService } from '../../protocol/admission.js';
import { notPushed, type PushedEvent, type PushOutcome } from '../../protocol/pushes.js';
import type { Service } from '../../streams/services.js';
import { type PublishedLine, pushedLine } from '../json-lines/published-line.js';
import { invalidOption, type Options } from './options.js';
import { pooledMessage } from './pooled-bytes.js';
import { BATCH_BYTES, contentOf, eachLine } from './publish.js';
import type { Route } from './routes.js';
import { resolveTarget, type TargetUser } from './targets.js';

/** Upper bound of what a call to another cluster node adds to an event and its params, in bytes. */
const CALL_OVERHEAD = HEADER_BYTES + 8;

const sizeOf = ({ params, message }: PushedEvent): number => params.length + message.length + CALL_OVERHEAD;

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
  private readonly code: number;
  private readonly service: Service;
  private readonly perUser: true | undefined;
  private readonly options: Options;
  private readonly events: PushedEvent[] = [];
  private readonly sequences: (number | null)[] = [];
  private accepted = 0;
  private subscribed = 0;
  private readonly url: UrlValues;

  /** @throws TrunklineError if the user cannot post to the route's service. */
  constructor(
    private readonly dispatcher: AdminContext,
    private readonly user: TargetUser,
    { target, options }: Route,
  ) {
    const code = resolveTarget(dispatcher.configuration, user, 'provide', target);
    const owner = dispatcher.owners.find(code);
    if (owner?.kind === 'queue')
      throw invalidOption(`${code} is a queue: post to /queues/${owner.queue.by === 'amqp' ? 'NAME' : code}`);
    const service = dispatcher.registry.service(code);
    if (service === undefined) throw unknownService(code);
    if (!service.definition.push) throw notPushed(code);
    this.code = code;
    this.service = service;
    this.perUser = service.definition.perUser;
    this.options = options;
    this.url = valuesOf(options, service);
  }

  /** @throws TrunklineError if the event is invalid or forbidden. */
  parseEvent(bytes: Uint8Array, json: boolean): void {
    const content = contentOf(bytes, json);
    this.add(this.defaultParams, content);
  }

  /** @throws TrunklineError if a line is invalid or forbidden. */
  parseLines(body: Buffer): Promise<void> {
    return eachLine(body, (bytes) => {
      const line = pushedLine(bytes);
      if (line === undefined) return;
      this.add(
        line.params === undefined ? this.defaultParams : pushParamsOf(this.service, keyOf(line.params)),
        line.content,
        line.meta,
      );
    });
  }

  private get defaultParams(): string {
    const { url, service, options } = this;
    url.params ??= pushParamsOf(service, paramsKey(options.params(service.paramsSchema?.rule)));
    return url.params;
  }

  private add(params: string, { body, json }: PublishedLine, meta?: Partial<Meta>): void {
    const { code, user, url } = this;
    const isAllowed = user.principal.role.allowsPush(code, params);
    if (!isAllowed || this.events.length === 0) user.core.claimWarnings.check(user.principal, { code, params });
    if (!isAllowed) {
      user.core.audit.note(user.subject, 'provide', `${code}`, 'FORBIDDEN');
      throw user.principal.role.refusal(`may not post to ${code} with these params`);
    }
    const header = { type: Type.RESPONSE, code, flags: json ? Flag.JSON : 0 };
    const message = pooledMessage(header, body, meta && url.meta ? { ...url.meta, ...meta } : (meta ?? url.meta));
    const event = { params, message, perUser: this.perUser };
    const { maxMessage } = this.dispatcher.core.context.limits;
    if (sizeOf(event) > maxMessage) {
      const problem = `the event and its params take ${sizeOf(event)} bytes, but session.maxMessage is ${maxMessage}`;
      throw new TrunklineError('MESSAGE_TOO_LARGE', problem);
    }
    this.events.push(event);
  }

  /** Delivers the events in order, in slices between which other work can run. */
  async deliver(timeout: number): Promise<void> {
    const { code, events, sequences } = this;
    const { core, pushes } = this.dispatcher;
    const deadline = core.now() + timeout;
    while (sequences.length < events.length) {
      if (sequences.length > 0) await nextTurn();
      // A reload may not have reached the streams yet.
      if (core.bulkTasks.behind) await core.bulkTasks.settled();
      const slice = this.nextSlice();
      if (pushes.router === undefined) for (const event of slice) this.count(pushes.accept(code, event));
      else for (const outcome of await pushes.router.push(code, slice, deadline - core.now())) this.count(outcome);
    }
  }

  private nextSlice(): PushedEvent[] {
    const { events } = this;
    const start = this.sequences.length;
    let room = Math.min(BATCH_BYTES, this.dispatcher.core.context.limits.maxMessage) - sizeOf(events[start]!);
    let end = start + 1;
    while (end < events.length && sizeOf(events[end]!) <= room) room -= sizeOf(events[end++]!);
    return events.slice(start, end);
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

const noOwner = (): TrunklineError =>
  new TrunklineError(
    'NOT_PROVIDED',
    'the owner of the stream was not available within the timeout, so the event was not delivered: retry later, and check that the nodes reach NATS',
    {
      retryable: true,
    },
  );
