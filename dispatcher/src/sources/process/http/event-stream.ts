import { writeJson } from '@trunkline/proto/internal';
import type { HttpServiceDefinition, HttpSourceDefinition } from '../../kinds/http.js';
import { declaresTable } from '../../kinds/selection.js';
import type { SourceRequest } from '../../module.js';
import { accountOf } from '../credentials.js';
import { declaresText, TEXT } from '../declared-body.js';
import { type Document, parseDocument, textOf } from '../document.js';
import type { Verdict } from '../error-rules.js';
import { type Effect, effectAfter } from '../failures.js';
import { Feed, type FeedReader } from '../feed/feed.js';
import { HookFailures } from '../feed/hook-failures.js';
import { isKeepalive } from '../feed/housekeeping.js';
import { eventParser, lineParser, type StreamMessage } from '../feed/message-parser.js';
import { RENEWING } from '../feed/renewal.js';
import { Topics } from '../feed/topics.js';
import type { Hooks } from '../hooks.js';
import type { Client } from '../network/client.js';
import type { OpenResponse } from '../network/transport.js';
import { maxKeysOf } from '../outlet.js';
import { PERMIT_POLL } from '../permit.js';
import type { Target } from '../poll/poll.js';
import { type Item, type Misfit, Selector, traceItems, unreadable } from '../selector.js';
import { backoff, SourceError, Timeout } from '../source.js';
import { addressOf, redirectOf, requestFor } from './address.js';
import { EventPosition } from './event-position.js';

/** Delay before the first reconnection, unless the server states another, in ms. */
const RECONNECT_AFTER = 1000;
/** An event that follows the headers within this time may be a current value rather than a change, in ms. */
const AT_ONCE = 500;
/** Time that a stream without a value waits for one after its feed was resumed from a saved ID, in ms. */
const VALUE_WITHIN = 3000;

const HTML = /^(text\/html|application\/xhtml\+xml)\b/i;
const AS_DATA = 'if that is intended, add a rule with "then": "data" to "errors"';
/** The standard ends a stream at this status, but servers also send it while they have nothing to say. */
const NO_CONTENT = 'the source answered 204; to stop reconnecting, add {"status": 204, "then": "refuse"} to "errors"';

/** One response with its request and its instance of the module. */
interface Connection extends OpenResponse {
  readonly request: SourceRequest;
  readonly url: string;
  readonly hooks: Hooks;
}

/** Reads server-sent events or JSON lines from an HTTP response, and resumes them after its end. */
export class EventStream implements FeedReader {
  readonly topics: Topics;
  readonly feed: Feed;
  readonly position: EventPosition;
  effect: Effect = 'none';
  private readonly service: HttpServiceDefinition;
  private readonly selector: Selector;
  private readonly hookFailures: HookFailures;
  private readonly valueWait: Timeout;
  /** Whether a reconnection sends `Last-Event-ID`. */
  private readonly sendsId: boolean;
  private retryAfter = RECONNECT_AFTER;
  /** Where the ID comes from. `unread` until the first request, which is the first time that the saved state is current. */
  private origin: 'unread' | 'saved' | 'own';
  /** Whether the current connection has had an event. */
  private hasEvents = false;

  /** @param mayRestore Whether the stream may continue from a saved ID. */
  constructor(
    private readonly client: Client<HttpSourceDefinition>,
    private readonly target: Target<HttpServiceDefinition>,
    retained: { bytes: number },
    mayRestore: boolean,
  ) {
    const { context, statistics, definition } = client;
    const { service } = target;
    this.service = service;
    this.selector = new Selector(service.messages ?? {}, maxKeysOf(service) > 0, true);
    this.hookFailures = new HookFailures(context);
    this.topics = new Topics(service, { context, statistics, retained, keepalives: definition.keepalives });
    this.feed = new Feed(this, this.topics, {
      context,
      statistics,
      service,
      get silence() {
        return client.definition.silence;
      },
    });
    // After a gap, a table needs all of its rows, which a server that continues after the ID would not send.
    const needsRows = declaresTable(service.messages) || (maxKeysOf(service) > 0 && service.loadWait !== 0);
    this.sendsId = service.resumes ?? !needsRows;
    // An answer and a table are complete only from the start of a response.
    const isSaved = !service.once && this.sendsId && !declaresTable(service.messages);
    const request = writeJson([service.code, addressOf(definition, target)])!;
    this.position = new EventPosition(
      isSaved ? client.saved : undefined,
      request,
      writeJson(service.messages),
      accountOf(definition),
    );
    this.origin = mayRestore ? 'unread' : 'own';
    this.valueWait = new Timeout(context.timers, () => this.fetchValues());
    this.feed.start();
  }

  delayAfter(failures: number): number {
    return backoff(this.retryAfter, Math.min(failures, 7));
  }

  prepareRenewal(isTable: boolean): boolean {
    if (!isTable && !this.position.startsWithValues) return false;
    this.position.advance('');
    return true;
  }

  async read(signal: AbortSignal): Promise<Verdict | undefined> {
    const { client, topics, position } = this;
    const hooks = await client.hooks({
      fail: (problem) => signal.aborted || this.feed.abort(new SourceError(problem)),
      gap: (topic) => topics.gap(topic),
      refuse: (topic, message) => topics.refuse(client.statistics.failed(client.context.redact(message)), topic),
    });
    this.hasEvents = false;
    // A module declares its table only with its items.
    if (!this.service.resumes && topics.outlets.some(({ isTable }) => isTable)) position.advance('');
    const opened = await this.open(hooks, signal);
    const id = position.next;
    const verdict = await ('action' in opened
      ? opened
      : this.receive(opened, id, signal).finally(() => this.valueWait.stop()));
    if (verdict !== undefined && !this.hasEvents) position.failed(id, verdict);
    // The server may have rejected only the ID, which a stream without data has when it was saved for an earlier one.
    return verdict?.action === 'doubt' && id !== '' ? { ...verdict, action: 'retry' } : verdict;
  }

  /** Follows redirects and renews a rejected token. Each request is paid from the budget. */
  private async open(hooks: Hooks, signal: AbortSignal): Promise<Connection | Verdict> {
    const { client, service, feed, position } = this;
    const accept = service.stream === 'sse' ? 'text/event-stream' : 'application/x-ndjson, application/json';
    const start = addressOf(client.definition, this.target, { $now: Date.now() });
    let address = start;
    let first: SourceRequest | undefined;
    let hasRepeated = false;
    for (let count = 0; ; count++) {
      await this.awaitBudget(signal, count === 0 && !feed.hasWorked);
      if (this.origin === 'unread') this.restore();
      // Compression would let the server hold events back.
      const headers = {
        accept,
        'accept-encoding': 'identity',
        ...(position.next && { 'last-event-id': position.next }),
      };
      const request = await client.preparePaid(requestFor(address, headers), hooks, signal);
      this.effect = effectAfter(this.effect, request);
      // Some servers send their headers only with the first message.
      feed.expectData(client.definition.timeout);
      const response = await client.open(request, signal);
      const { status, header } = response;
      const body = status < 300 ? undefined : (await client.read(response)).body;
      feed.suspendSilence();
      client.context.trace?.('response', `${status} ${header('content-type') ?? ''}\n${body ? textOf(body) : ''}`);
      const obstacle = this.obstacleOf(response);
      const reading = obstacle === undefined || status === 204 ? 'readable' : 'unreadable';
      if (address === start) first = request;
      const verdict = client.judge(first!, response, body && parseDocument(body), reading, service);
      // A POST that was redirected may have had its effect.
      if (verdict.hasNewToken && !hasRepeated && (address === start || this.effect === 'none')) {
        hasRepeated = true;
        address = start;
        continue;
      }
      if (verdict.action !== 'accept') return { ...verdict, topic: undefined };
      const redirect = redirectOf(response, address, count, client);
      if (redirect !== undefined && status < 307 && this.effect === 'possible') this.effect = 'done';
      if (redirect !== undefined) address = redirect;
      else if (body !== undefined) return { action: 'retry', problem: `the source answered ${status}` };
      else if (obstacle !== undefined && status === 204) return { action: 'retry', problem: NO_CONTENT };
      else if (obstacle === undefined || verdict.meaning === 'data')
        return { ...response, request, url: address.url, hooks };
      else return { action: 'retry', problem: client.suspectSession(`${obstacle}; ${AS_DATA}`) };
    }
  }

  /** Returns the problem if a success states that it is partial, unfinished or of another type. */
  private obstacleOf({ status, header }: OpenResponse): string | undefined {
    const { stream, once } = this.service;
    const type = header('content-type') ?? '';
    if (status === 206 || (status === 202 && !once)) return `the source answered ${status}`;
    if (stream === 'lines') return HTML.test(type) ? 'the response is an HTML page' : undefined;
    return /^text\/event-stream/i.test(type) ? undefined : 'the response is not an event stream';
  }

  /** A small budget can delay a connection for hours, during which no stream may look healthy. */
  private async awaitBudget(signal: AbortSignal, isOpening: boolean): Promise<void> {
    const { topics } = this;
    const { budget, statistics, definition, queue, context } = this.client;
    if (budget.pause > 0) topics.setProblem(topics.problem ?? statistics.reason('rate limited'));
    const late = new Timeout(context.timers, () => {
      const { exhaustion } = budget;
      const wait = `the connection waits for the budget${exhaustion === undefined ? '' : `: ${statistics.spent(exhaustion)}`}`;
      topics.setProblem(topics.problem === undefined ? statistics.reason(wait) : `${topics.problem}; ${wait}`);
    });
    late.start(budget.pause + definition.timeout);
    await queue.turn(signal, isOpening ? topics : undefined).finally(() => late.stop());
  }

  /** The next runner continues from the saved ID, so an event that is handled without a permit is lost or repeated. */
  private async awaitPermit(signal: AbortSignal): Promise<void> {
    const { permit, context } = this.client;
    while (!permit.isValid) {
      await new Promise<void>((resolve) => new Timeout(context.timers, resolve).start(PERMIT_POLL));
      signal.throwIfAborted();
    }
  }

  private restore(): void {
    const { outlets } = this.topics;
    const isReplaced = outlets.some(({ isOutdated, isTable }) => isOutdated || isTable);
    this.origin = !isReplaced && this.position.restore(maxKeysOf(this.service) > 0) ? 'saved' : 'own';
  }

  /** Reconnects without the saved ID if a stream still lacks the value that the server sends only to such a request. */
  private fetchValues(): void {
    if (this.topics.outlets.every(({ hasWorked }) => hasWorked)) return;
    this.position.advance('');
    this.feed.abort(new SourceError(RENEWING));
  }

  private async receive(connection: Connection, id: string, signal: AbortSignal): Promise<Verdict | undefined> {
    const { client, service, feed, position } = this;
    const { clock, trace } = client.context;
    const openedAt = clock.now();
    client.budget.succeeded();
    if (id === '') {
      position.advance('');
      this.origin = 'own';
    } else if (this.origin === 'saved') {
      this.topics.continue();
      if (position.startsWithValues && service.retention.keep === 'last') this.valueWait.start(VALUE_WITHIN);
    }
    feed.opened(id !== '' && service.resumes === true);
    for await (const message of this.messagesOf(connection.chunks)) {
      if (position.isShared && !client.permit.isValid) await feed.waitFor(this.awaitPermit(signal));
      const { data } = message;
      if (data !== undefined) {
        const text = service.until === undefined && trace === undefined ? '' : textOf(data);
        trace?.('received', text ?? '');
        if (service.until !== undefined && text === service.until) return undefined;
        if (id === '' && !this.hasEvents && data.length > 0)
          position.startsWithValues = clock.now() - openedAt < AT_ONCE;
        const verdict = this.handle(data, message, connection);
        // A server resumes after an ID, so the ID counts only once its event has been handled.
        if (verdict !== undefined) return verdict;
        this.hasEvents ||= data.length > 0;
      }
      if (message.id !== undefined && this.sendsId) position.advance(message.id);
      const sending = feed.handled();
      if (sending !== undefined) await sending;
    }
    return service.until === undefined ? undefined : { action: 'retry', problem: 'the response ended before "until"' };
  }

  private async *messagesOf(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<StreamMessage> {
    const { maxBody } = this.client.definition;
    const onRetry = (ms: number) => {
      this.retryAfter = Math.max(RECONNECT_AFTER, ms);
    };
    const parser = this.service.stream === 'sse' ? eventParser(maxBody, onRetry) : lineParser(maxBody);
    this.feed.expectData();
    for await (const chunk of chunks) {
      this.feed.expectData();
      let messages: StreamMessage[];
      try {
        messages = parser.push(chunk);
      } catch (error) {
        // Resuming would meet the same message again.
        this.position.advance('');
        throw error;
      }
      yield* messages;
    }
    yield* parser.end();
  }

  /** Returns a verdict if the message is an error that ends the connection. */
  private handle(data: Uint8Array, { event = 'message', id }: StreamMessage, connection: Connection) {
    const { statistics } = this.client;
    const wanted = this.service.messages?.event;
    statistics.messages++;
    // Errors often have an event name of their own.
    if (wanted !== undefined && wanted !== event)
      return this.client.hasRules(this.service) ? this.judge(parseDocument(data), connection)?.ending : undefined;
    try {
      return this.select(data, event, connection);
    } catch (error) {
      if (!this.service.once && this.hookFailures.isSkippable(error)) {
        this.topics.deliver([unreadable(error.message)]);
        return undefined;
      }
      if (id !== undefined && this.sendsId && this.position.isFailingAgain(id)) {
        this.position.advance(id);
        this.topics.gap();
      }
      throw error;
    }
  }

  /** Returns undefined if a message is no error. An error has `ending` unless it concerns only one of several topics. */
  private judge(document: Document | undefined, { request }: Connection): { ending?: Verdict } | undefined {
    const verdict = document && this.client.judgeMessage(request, document, this.service);
    if (verdict === undefined) return undefined;
    if (this.topics.receivedError(verdict)) return {};
    return { ending: this.service.topic === undefined ? { ...verdict, topic: undefined } : verdict };
  }

  /** @throws SourceError if a hook fails. */
  private select(data: Uint8Array, event: string, connection: Connection): Verdict | undefined {
    const { hooks, url, header } = connection;
    const { client, service, topics } = this;
    const info = { contentType: header('content-type') ?? '', isBinary: false, url, header };
    const decoded = hooks.decode(data, service.stream === 'sse' ? { ...info, event } : info);
    if (decoded === null) return undefined;
    const error = this.judge(decoded, connection);
    if (error !== undefined) return error.ending;
    const isUnselected = service.messages === undefined && !hooks.has('message');
    const document = isUnselected && !hooks.has('decode') && declaresText(service) ? undefined : decoded;
    let items: (Item | Misfit)[] | undefined;
    if (document !== undefined) items = hooks.has('message') ? hooks.message(document) : this.selector.select(document);
    else if (isUnselected && textOf(data) !== undefined) {
      items = [{ topic: undefined, key: '', body: TEXT + textOf(data) }];
    } else if (isKeepalive(textOf(data), client.definition.keepalives)) return undefined;
    else items = [unreadable('a message is not JSON; if it has no data, list it in "keepalives"')];
    traceItems(client.context, items);
    if (document === undefined) topics.deliver(items!);
    else topics.received(document, items, this.selector);
    return undefined;
  }
}
