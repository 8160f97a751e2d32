import type { SourceRequest } from '../../../../../dispatcher/dist/sources/module.js';
import type { Transport } from '../../../../../dispatcher/dist/sources/process/network/transport.js';
import type { SimProcess } from '../../../support/simulated-runtime.js';
import { TOKEN_PATH } from '../configuration.js';
import { type Sink, UNREADABLE } from './feed.js';
import { type Answer, BUSY, ERROR, PAGE, type Reply } from './gateway.js';
import { Pipe, systemError } from './pipe.js';
import { answerPoll } from './polled-api.js';
import { LOGIN_PAGE, LOGIN_PAGE_PATH } from './sessions.js';
import type { Upstream } from './upstream.js';

/** One HTTP request of a runner. */
class Exchange {
  private readonly url: URL;
  private readonly body = new Pipe();
  /** The reply whose body stays open. */
  private stream: Reply | undefined = undefined;

  constructor(
    private readonly upstream: Upstream,
    private readonly runner: SimProcess,
    private readonly request: SourceRequest,
    private readonly signal: AbortSignal,
  ) {
    this.url = new URL(request.url);
  }

  send(hasRoute: boolean): ReturnType<Transport> {
    const { upstream, runner, url, signal, body, request } = this;
    const { server } = upstream;
    const { world } = server.stage;
    const isToken = url.pathname === TOKEN_PATH;
    return new Promise((resolve, reject) => {
      signal.throwIfAborted();
      signal.addEventListener('abort', () => {
        reject(signal.reason);
        body.end(signal.reason);
      });
      const name = `${runner.name} ${url.pathname}${url.search} ${request.headers['last-event-id'] ?? ''}`;
      world.trace(`${name} is sent`);
      if (hasRoute && !isToken) server.traffic.sent(runner);
      if (!hasRoute || (!isToken && server.fault('down'))) {
        world.later(server.latency(), () => reject(systemError(hasRoute ? 'ECONNREFUSED' : 'ENETUNREACH')), runner);
        return;
      }
      world.later(server.latency(), () => {
        const reply = isToken ? upstream.gateway.logIn(runner, String(request.body)) : this.answer();
        if (reply === 'nothing') return;
        const arrive = () => {
          if (signal.aborted) return;
          world.trace(`${name} gets ${reply.status} ${reply.body?.slice(0, 40) ?? ''}`);
          resolve({ status: reply.status, header: (header) => reply.headers?.[header] ?? null, chunks: body });
          reply.onArrival?.();
          if (reply === this.stream) return;
          body.write(reply.body ?? '');
          body.end(reply.isReset ? systemError('ECONNRESET') : undefined);
        };
        world.later(reply === this.stream ? 0 : server.latency(), arrive, runner);
      });
    });
  }

  private answer(): Answer {
    const { upstream, runner, request, url } = this;
    const { server, gateway } = upstream;
    if (url.pathname === LOGIN_PAGE_PATH) return LOGIN_PAGE;
    const call = url.searchParams.get('call');
    if (call !== null) server.traffic.called(call);
    const answer =
      gateway.intercept(runner, request.headers.authorization) ??
      (server.stage.scenario.isFeed ? this.openStream() : answerPoll(server, url.searchParams));
    if (answer === 'nothing') return answer;
    // A client cannot tell a 403 from the rejection of its token, nor some other errors from the rejection of its event ID.
    const isDeclined = answer.isDeclined || (answer.status === 403 && server.stage.scenario.hasOAuth);
    if (call !== null && isDeclined) server.traffic.declined(call);
    if ([404, 500].includes(answer.status)) upstream.eventIds.rejected(url.searchParams.get('topics')!);
    return answer;
  }

  private openStream(): Reply {
    const { upstream, runner, request, url, signal } = this;
    const { server, feed, eventIds } = upstream;
    const { kind, topics: all } = server.stage.scenario;
    const topic = url.searchParams.get('topics');
    const id = request.headers['last-event-id'];
    const fault = server.fault('empty body', 'maintenance page');
    const headers = { 'content-type': kind === 'lines' ? 'application/x-ndjson' : 'text/event-stream' };
    if (topic !== null) eventIds.requested(runner, topic, id);
    if (fault === 'empty body') return { status: 200, headers };
    if (fault === 'maintenance page') return { status: 200, headers: { 'content-type': 'text/html' }, body: PAGE };
    if (topic !== null && server.rejects([topic])) return { status: 403, body: ERROR };
    const [epoch, position] = id?.split('-').map(Number) ?? [];
    if (epoch !== undefined && epoch !== server.epoch) {
      server.stage.count('expired event IDs');
      eventIds.rejected(topic!);
      return { status: 410, body: ERROR };
    }
    const connection = feed.connect(runner, this.sink(topic!), topic === null);
    const topics = topic === null ? all : [topic];
    if (position === undefined) connection.subscribe(topics);
    else connection.resume(topics, position);
    const close = () => {
      connection.isOpen = false;
    };
    if (signal.aborted) close();
    else signal.addEventListener('abort', close);
    this.stream = { status: 200, headers };
    return this.stream;
  }

  private sink(topic: string): Sink {
    const { body, upstream, runner, signal } = this;
    const { world, scenario } = upstream.server.stage;
    const isLines = scenario.kind === 'lines';
    return {
      message(text, id) {
        if (signal.aborted) return;
        world.trace(`${runner.name} reads ${id ?? ''} ${text}`);
        body.write(isLines ? `${text}\n` : `${id === undefined ? '' : `id: ${id}\n`}data: ${text}\n\n`);
        if (text === BUSY || text === UNREADABLE) upstream.eventIds.rejected(topic);
        else if (id !== undefined) upstream.eventIds.delivered(runner, topic);
      },
      fragment: (text) => body.write(isLines ? text : `data: ${text}`),
      heartbeat: () => body.write(isLines ? '\n' : ':\n\n'),
      end: (isOrderly) => body.end(isOrderly ? undefined : systemError('ECONNRESET')),
    };
  }
}

export const transportOf =
  (upstream: Upstream, runner: SimProcess, hasRoute: boolean): Transport =>
  (request, signal) =>
    new Exchange(upstream, runner, request, signal).send(hasRoute);
