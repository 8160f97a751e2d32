import type { IncomingMessage } from 'node:http';
import { writeJson } from '@trunkline/proto/internal';
import WebSocket from 'ws';
import type { WebSocketSourceDefinition } from '../../kinds/websocket.js';
import { MAX_PAUSE } from '../../ledger.js';
import type { SourceRequest } from '../../module.js';
import { BAN_PAUSE } from '../budget.js';
import { type Document, encodePart, parseDocument, textOf } from '../document.js';
import { isKeepalive } from '../feed/housekeeping.js';
import type { Hooks } from '../hooks.js';
import { redirectOf } from '../http/address.js';
import type { Client, ConnectionContext } from '../network/client.js';
import { headOf, networkError } from '../network/transport.js';
import { compileMatch } from '../pointer.js';
import type { Pause } from '../rate-limit.js';
import { SourceError, Timeout } from '../source.js';

/** Time that a server has to answer the close frame, in ms. */
const CLOSE_WITHIN = 1000;
/** @limit A module's messages that wait for `sendEvery` | {count} | The connection is replaced. */
const MAX_OUTGOING = 10_000;

const TEXT = { contentType: '', isBinary: false };
const BINARY = { contentType: '', isBinary: true };

/** The side of a connection that knows the topics. */
export interface FeedListener {
  /** Returns the next subscribe or unsubscribe messages. */
  nextMessages(hooks: Hooks, nextId: () => number): readonly unknown[];
  onMessage(document: Document, hooks: Hooks): void;
  onUnreadable(): void;
  /** Skips the message for which a hook has failed, or throws the error again to end the connection. */
  onHookFailure(error: unknown): void;
  /**
   * Called once when the connection has failed or the server has closed it.
   * @param pause The time for which the server asks not to be dialed, in ms.
   */
  onLost(problem: string, pause: number | undefined): void;
}

/** Replaces `{$id}` in a login or ping message. These messages have no other fields, and their secrets stay as they are. */
function withId(message: unknown, id: number): unknown {
  if (typeof message === 'string') return message === '{$id}' ? id : message.replaceAll('{$id}', String(id));
  if (Array.isArray(message)) return message.map((part) => withId(part, id));
  if (typeof message !== 'object' || message === null) return message;
  return Object.fromEntries(Object.entries(message).map(([name, part]) => [name, withId(part, id)]));
}

/** One WebSocket connection to a feed: the login, the keepalive, and the pacing of everything that is sent. */
export class FeedConnection {
  /** The handshake, once it has been sent. */
  request: SourceRequest | undefined = undefined;
  hasMessages = false;
  private socket: WebSocket | undefined = undefined;
  private hooks: Hooks | undefined = undefined;
  /** The messages that go before any further change of the topics. */
  private readonly outgoing: unknown[] = [];
  private lastId = 0;
  private openSent = 0;
  /** Recognizes the message that completes the login. Undefined once topics may be subscribed. */
  private isReadyMessage: ((message: unknown) => boolean) | undefined;
  private pong: Buffer | undefined = undefined;
  private receivedAt = 0;
  private pingedAt = 0;
  private isClosed = false;
  private readonly closing = new AbortController();
  /** Runs after each sent message. It is not an interval, because two messages must never follow each other closely. */
  private readonly pacer: Timeout;
  private readonly keepalive: Timeout;
  private readonly loginTimeout: Timeout;

  constructor(
    private readonly client: Client<WebSocketSourceDefinition>,
    private readonly listener: FeedListener,
    forModule: ConnectionContext,
  ) {
    const { definition, context } = client;
    const { open, ready, timeout } = definition;
    for (const message of open) this.outgoing.push(this.numbered(message));
    this.isReadyMessage = ready && compileMatch(ready);
    this.pacer = new Timeout(context.timers, () => this.guarded(() => this.send()));
    this.keepalive = new Timeout(context.timers, () => this.checkSilence());
    this.loginTimeout = new Timeout(context.timers, () =>
      this.fail(`no ${this.isOpen ? '"ready" message' : 'connection'} within ${timeout / 1000} s`),
    );
    this.loginTimeout.start(timeout);
    this.connect(forModule).catch((error) => this.fail(describe(error)));
  }

  private numbered(message: unknown): unknown {
    return writeJson(message)?.includes('{$id}') ? withId(message, ++this.lastId) : message;
  }

  private async connect(forModule: ConnectionContext): Promise<void> {
    const { client } = this;
    const send = (message: unknown) => {
      if (this.outgoing.push(message) > MAX_OUTGOING) this.fail('the module sends faster than "sendEvery" allows');
      this.wake();
    };
    this.hooks = await client.hooks({ ...forModule, send, fail: (problem) => this.fail(problem) });
    await this.dial(client.definition.url, 0);
  }

  private async dial(address: string, redirects: number): Promise<void> {
    const { client } = this;
    const request = await client.prepare({ method: 'GET', url: address, headers: {} }, this.hooks!);
    if (this.isClosed) return;
    const { 'sec-websocket-protocol': offered, ...headers } = request.headers;
    const protocols = [...(client.definition.protocols ?? offered?.split(/\s*,\s*/) ?? [])];
    const url = new URL(request.url.replace(/^http/, 'ws'));
    // Pongs count against the message limit of some feeds, so they are paced like all other messages.
    const options = {
      ...client.agents.optionsFor(url),
      headers,
      maxPayload: client.definition.maxBody,
      autoPong: false,
    };
    this.request = request;
    this.socket = (client.context.io?.openSocket(url, protocols, options) ?? new WebSocket(url, protocols, options))
      .on('upgrade', (response) => client.keepCookies(request, headOf(response)))
      .on('open', () => this.guarded(() => this.opened(request)))
      .on('message', (data, isBinary) => this.guarded(() => this.received(data as Buffer, isBinary)))
      .on('ping', (data) => this.pinged(data))
      .on('pong', () => this.heard())
      .on('unexpected-response', (_, response) => {
        this.redirect(request, response, redirects).catch((error) => this.fail(describe(error)));
      })
      .on('error', (error) => this.fail(describe(error)))
      .on('close', (code, reason) => {
        const text = reason?.length > 0 ? `: ${client.context.redact(String(reason))}` : '';
        this.fail(`the source closed the connection (${code})${text}`);
      });
  }

  /** Ends the connection if a hook fails, because the module's state is then unknown. */
  private guarded(task: () => void): void {
    try {
      task();
    } catch (error) {
      if (!(error instanceof SourceError)) throw error;
      this.fail(error.message);
    }
  }

  private get isOpen(): boolean {
    return this.socket?.readyState === WebSocket.OPEN;
  }

  get hasSubscribeHook(): boolean {
    return this.hooks?.has('subscribe') === true;
  }

  get isLoggingIn(): boolean {
    return this.isReadyMessage !== undefined;
  }

  /** Sends the next message as soon as the pace allows. The delay lets requests that arrive together share a message. */
  wake(): void {
    if (!this.isClosed && !this.pacer.active) this.pacer.start(0);
  }

  /** Closes the connection and reports the problem to the listener. */
  fail(problem: string, pause?: Pause): void {
    if (this.isClosed) return;
    this.close();
    this.listener.onLost(problem, pause === 'unknown' ? BAN_PAUSE : pause && Math.min(MAX_PAUSE, pause));
  }

  close(): void {
    this.isClosed = true;
    this.closing.abort();
    for (const timeout of [this.pacer, this.keepalive, this.loginTimeout]) timeout.stop();
    const { socket } = this;
    if (this.isOpen) {
      socket!.close(1000);
      setTimeout(() => socket!.terminate(), CLOSE_WITHIN).unref();
    } else socket?.terminate();
  }

  private opened(request: SourceRequest): void {
    const { ready, timeout, sendEvery } = this.client.definition;
    this.client.statistics.answered();
    this.client.upgraded(request);
    if (ready === undefined) this.loginTimeout.stop();
    else this.loginTimeout.start(timeout + this.outgoing.length * sendEvery);
    this.heard();
    this.pingedAt = this.receivedAt;
    this.checkSilence();
  }

  /** Follows a redirect of the handshake as that of an HTTP request. Any other answer is a failure. */
  private async redirect(request: SourceRequest, message: IncomingMessage, count: number) {
    const { client } = this;
    const { headers } = message;
    const asHttp = (url: string) => url.replace(/^ws(s?:)/i, 'http$1');
    if (headers.location !== undefined) headers.location = asHttp(headers.location);
    const response = headOf(message);
    client.keepCookies(request, response);
    const { action, pause } = client.judge(request, response);
    const next = action === 'accept' ? redirectOf(response, { url: asHttp(request.url) }, count, client) : undefined;
    if (next === undefined) {
      this.fail(`the source answered ${response.status}`, pause);
      return;
    }
    // Aborting a handshake emits an error.
    this.socket!.removeAllListeners()
      .on('error', () => {})
      .terminate();
    const url = new URL(next.url.replace(/^http/, 'ws'));
    for (const [name, value] of new URL(this.client.definition.url).searchParams)
      if (!url.searchParams.has(name)) url.searchParams.set(name, value);
    await client.queue.turn(this.closing.signal);
    client.statistics.requests++;
    await this.dial(url.href, count + 1);
  }

  private heard(): void {
    this.receivedAt = this.client.context.clock.now();
  }

  private pinged(data: Buffer): void {
    this.heard();
    this.pong = data;
    this.wake();
  }

  private received(data: Buffer, isBinary: boolean): void {
    if (this.isClosed) return;
    this.heard();
    this.hasMessages = true;
    this.client.context.trace?.('received', textOf(data) ?? `${data.length} bytes`);
    try {
      const document = this.hooks!.decode(data, isBinary ? BINARY : TEXT);
      if (document) this.handle(document);
      else if (document === undefined) this.receivedOther(textOf(data));
    } catch (error) {
      this.listener.onHookFailure(error);
    }
  }

  /** Handles a message that is not one JSON value. Some feeds send several, one per line. */
  private receivedOther(text: string | undefined): void {
    const { keepalives, ping } = this.client.definition;
    if (text !== undefined && (isKeepalive(text, keepalives) || text === ping)) return;
    const lines = text?.split('\n').filter((line) => line.trim() !== '') ?? [];
    const documents = lines.map((line) => parseDocument(Buffer.from(line)));
    if (lines.length < 2 || documents.includes(undefined)) this.listener.onUnreadable();
    else for (const document of documents) if (!this.isClosed) this.handle(document!);
  }

  private handle(document: Document): void {
    if (this.isReadyMessage?.(document.value)) {
      this.isReadyMessage = undefined;
      this.loginTimeout.stop();
      this.wake();
    }
    this.listener.onMessage(document, this.hooks!);
  }

  private checkSilence(): void {
    const { silence } = this.client.definition;
    const quiet = this.client.context.clock.now() - this.receivedAt;
    if (quiet >= silence) {
      this.fail(`no message for ${silence / 1000} s`);
      return;
    }
    this.keepalive.start(Math.min(silence / 6, silence - quiet));
    this.wake();
  }

  private send(): void {
    if (!this.isOpen) return;
    const { pong, outgoing } = this;
    const socket = this.socket!;
    const { ping, silence, sendEvery } = this.client.definition;
    const now = this.client.context.clock.now();
    // A configured ping is sent on a busy connection too, because some feeds close a connection without it.
    const isPingDue = now - Math.max(this.pingedAt, ping === undefined ? this.receivedAt : 0) >= silence / 3;
    if (pong !== undefined) {
      this.pong = undefined;
      socket.pong(pong);
    } else {
      // Topics go first, unless the connection is about to time out because they have kept the ping waiting.
      const isPingUrgent = isPingDue && now - this.pingedAt >= Math.max(silence / 2, 3 * sendEvery);
      if (outgoing.length === 0 && !this.isLoggingIn && !isPingUrgent) {
        outgoing.push(...this.listener.nextMessages(this.hooks!, () => ++this.lastId));
      }
      const isLogin = outgoing.length > 0 && this.openSent++ < this.client.definition.open.length;
      let message = outgoing.shift();
      if (message === undefined) {
        if (!isPingDue) return;
        this.pingedAt = now;
        message = this.numbered(ping);
      }
      if (message === undefined) socket.ping();
      else {
        const data =
          typeof message === 'string' || message instanceof Uint8Array ? message : String(encodePart(message));
        const shown = typeof data === 'string' ? data : `${data.length} bytes`;
        this.client.context.trace?.('sent', isLogin ? 'a message of "open" (hidden)' : shown);
        socket.send(data);
      }
    }
    if (!this.isClosed) this.pacer.start(sendEvery);
  }
}

function describe(error: Error): string {
  // The client's own messages about subprotocols are fixed texts.
  if (/^Server sent .*subprotocol/.test(error.message))
    return 'the source does not agree on a subprotocol; check "protocols"';
  return networkError(error, 'no connection').message;
}
