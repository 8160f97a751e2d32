import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Duplex } from 'node:stream';
import { type Log, TrunklineError, writeJson } from '@trunkline/proto/internal';
import { TrustedProxies } from '@trunkline/proto/internal/node';
import { isUnchecked, type Principal } from '../access/access.js';
import type { Bar } from '../admin/caller.js';
import type { AdminContext } from '../admin/context.js';
import { type Admin, type Caller, views } from '../admin/index.js';
import type { HttpDefinition } from '../routing/configuration.js';
import { isOpen } from '../routing/plan/clients.js';
import { dispatcherVersion } from '../version.js';
import { allowsAnonymous, HttpAuthentication, type HttpClient } from './authentication.js';
import { HttpClients } from './clients/index.js';
import { clientPaths } from './clients/open-api.js';
import { CLIENT_PATHS } from './clients/routes.js';
import { setCorsHeaders } from './cors.js';
import { isNotModified } from './etags.js';
import { checkAction, type GuardRefusal, Guards, isRead, type OriginPolicy } from './guards.js';
import { LiveResponse } from './live-response.js';
import { Locations } from './locations.js';
import { credentialsOf, type RemoteApi } from './management-api.js';
import { openApi } from './open-api.js';
import { HttpPort } from './port.js';
import { jsonOf, paramsOf } from './query.js';
import { bodyOf, type HttpLimits, HttpResponder, httpLimits, MAX_BODY, tokenOf } from './responses.js';
import { Scrapes } from './scrapes.js';
import { CONSOLE, contentOf, PAGE_POLICY, type StaticFile } from './static-files.js';
import { type UpgradeRefusal, WEB_SOCKET_PATH, WebSockets } from './web-sockets.js';

const AT_FILE_LIMIT = 'the dispatcher has reached its limit of open files: retry later';

const METRICS_PATHS: readonly string[] = ['/metrics', '/metrics/cluster'];

/** Path prefix shared by the RabbitMQ management API and the dispatcher's own views. */
const REMOTE_PATH = '/api/';
/**
 * Maximum body size of a management API request, in bytes. `MAX_LONG_BODIES` limits concurrent large bodies.
 * @limit Request to the management API | {share LONG_BODY_SHARE} of `memory.limit`, at most {bytes} | Status 413
 */
const MAX_LONG_BODY = 64 * 1024 * 1024;
const MAX_LONG_BODIES = 2;
/** Fraction of the memory limit for all large bodies, which are copied several times while they are parsed. */
const LONG_BODY_SHARE = 1 / 32;

/** The dispatcher state that the HTTP server needs. */
export interface HttpContext extends AdminContext {
  readonly admin: Admin;
  /**
   * Whether the dispatcher accepts sessions: the store is open, all listeners are bound and no shutdown has started.
   */
  readonly isReady: boolean;
  /** False while a cluster node is joining, fenced or leaving. */
  readonly isMember?: boolean;
  /** False while a cluster node cannot renew its lease. */
  readonly isInContact?: boolean;
  /** False while a home that has started stores the recordings that other nodes have buffered. */
  readonly hasCaughtUp?: boolean;
}

type HttpHandler = (request: IncomingMessage, response: ServerResponse, url: URL) => Promise<void> | void;

/** The HTTP listener for plain HTTP clients, the admin API, the console, health checks and metrics. */
export class HttpServer {
  private port!: HttpPort;
  private readonly responder: HttpResponder;
  /** Metrics have their own limit on unsent bytes, so that slow readers of other responses cannot block a scrape. */
  private readonly metricsResponder: HttpResponder;
  private readonly scrapes: Scrapes;
  private readonly clients: HttpClients;
  private readonly locations: Locations;
  private readonly authentication: HttpAuthentication;
  /** The management API, which handles requests with HTTP Basic credentials. */
  remoteApi: RemoteApi | undefined = undefined;
  private longBodies = 0;
  private longBodyBytes = 0;
  private guards: Guards | undefined = undefined;
  private proxies: TrustedProxies;
  private webSockets: WebSockets | undefined = undefined;
  /** HOST:PORT with the port that was actually bound. */
  private bound = '';
  /** The listener's URL, with the port that was actually bound and the base path. */
  address = '';
  /** The state of the daemon's listeners that the dispatcher core does not own, such as AMQP. */
  otherListeners: 'opening' | 'open' | 'closing' = 'open';
  private isShutdownAnnounced = false;

  private constructor(
    private readonly subject: HttpContext,
    private readonly log: Log,
    private readonly limits: HttpLimits,
    private readonly basePath: string,
  ) {
    this.responder = new HttpResponder(limits, subject.core.failures);
    this.metricsResponder = new HttpResponder(limits, subject.core.failures);
    this.scrapes = new Scrapes(subject);
    this.locations = new Locations(basePath);
    this.authentication = new HttpAuthentication(subject);
    this.clients = new HttpClients(subject, limits, {
      admit: (request) => this.admitClient(request),
      becomeSession: (request) => this.port.connections.becomeSession(request.socket),
      becomeStream: (request) => this.port.connections.becomeStream(request.socket),
      fail: (response, error) => this.fail(response, error),
    });
    this.proxies = new TrustedProxies(subject.configuration.trustedProxies);
  }

  /** @throws TrunklineError ADDRESS_IN_USE, ADDRESS_INVALID */
  static async listen(
    definition: HttpDefinition,
    subject: HttpContext,
    log: Log,
    limits = httpLimits,
  ): Promise<HttpServer> {
    const server = new HttpServer(subject, log, limits, definition.basePath ?? '');
    const handlers = { request: server.answer.bind(server), webSocket: server.upgrade.bind(server) };
    server.port = await HttpPort.create(definition, handlers, limits, log);
    try {
      await server.bind(definition);
      return server;
    } catch (error) {
      await server.close();
      throw error;
    }
  }

  private async bind(definition: HttpDefinition): Promise<void> {
    this.bound = await this.port.bind(definition);
    this.guards = new Guards(this.bound, definition);
    this.address = `${definition.tls === undefined ? 'http' : 'https'}://${this.bound}${this.basePath}`;
    const { helloWithin } = this.subject.configuration.session;
    const options = { log: this.log, strangerMs: helloWithin };
    this.webSockets = new WebSockets(this.address.replace('http', 'ws') + WEB_SOCKET_PATH, this.subject.host, options);
  }

  /** Applies the hosts, origins, trusted proxies and TLS certificate of a reloaded configuration. */
  reload(): void {
    const { http, trustedProxies } = this.subject.configuration;
    this.guards = new Guards(this.bound, http!);
    this.proxies = new TrustedProxies(trustedProxies);
    if (http?.tls !== undefined) this.port.renew(http.tls);
  }

  /** Fails the readiness checks and ends keep-alive, while requests are still served. */
  announceShutdown(): void {
    this.isShutdownAnnounced = true;
    this.port.connections.endKeepAlive();
  }

  closeIdleConnections(): void {
    this.port.connections.closeIdle();
  }

  private get isReady(): boolean {
    return this.subject.isReady && this.otherListeners === 'open' && this.subject.exclusion === undefined;
  }

  private notReady(): TrunklineError {
    const { core, exclusion } = this.subject;
    const isStopping = core.isDraining || this.otherListeners === 'closing';
    const state = isStopping
      ? 'is shutting down'
      : exclusion !== undefined
        ? 'is excluded from its cluster: see its log'
        : 'is still starting';
    return new TrunklineError('SHUTTING_DOWN', `the dispatcher ${state}`, { retryable: true });
  }

  /** Checks the Host and Origin headers, and records a refusal in the log and the audit log. */
  private guard(request: IncomingMessage, anyHost = false, policy?: OriginPolicy): GuardRefusal | undefined {
    const refused =
      (anyHost ? undefined : this.guards!.checkHost(request)) ?? this.guards!.checkOrigin(request, policy);
    if (refused?.cause !== undefined) {
      this.subject.core.refusedOrigins.note({ ...refused.cause, address: this.proxies.clientOf(request) });
    }
    return refused;
  }

  private upgrade(request: IncomingMessage, socket: Duplex, head: Buffer): void {
    const sockets = this.webSockets!;
    const refusal = this.upgradeRefusal(request);
    if (refusal !== undefined) {
      sockets.refuse(socket, refusal);
      return;
    }
    this.port.connections.release(request.socket);
    sockets.take(request, socket, head, this.proxies.clientOf(request)).catch(() => socket.destroy());
  }

  private upgradeRefusal(request: IncomingMessage): UpgradeRefusal | undefined {
    const refused = this.guard(request);
    if (refused !== undefined) return { status: `${refused.status} Refused`, message: refused.message };
    const path = this.basePath + WEB_SOCKET_PATH;
    if (request.url?.replace(/\?.*/s, '') !== path) {
      return { status: '404 Not Found', message: `WebSocket connections must use the path ${path}` };
    }
    // As over TCP, a job that a shutdown waits for can still connect.
    const { isDraining, stopping } = this.subject.core;
    const error = this.sessionRefusal(request, isDraining ? !stopping : this.isReady);
    if (error === undefined) return undefined;
    return { status: error.retryable ? '503 Service Unavailable' : '403 Forbidden', message: error.message };
  }

  /** Returns the reason why a connection must not carry a session, if there is one. */
  private sessionRefusal(request: IncomingMessage, isReady = this.isReady): TrunklineError | undefined {
    if (!this.port.mayStayOpen(request.socket))
      return new TrunklineError('DISCONNECTED', AT_FILE_LIMIT, { retryable: true });
    if (!isReady) return this.notReady();
    if (!this.isUnprotected(request)) return undefined;
    const message = 'remote and proxied connections require authentication: set "access" or "tokens"';
    this.subject.core.failures.note('permission', message);
    return new TrunklineError('FORBIDDEN', message);
  }

  /** Whether a request is recognizably remote or proxied, although no authentication is configured. */
  private isUnprotected(request: IncomingMessage): boolean {
    return isOpen(this.subject.configuration) && !this.proxies.isLocal(request);
  }

  /** Checks that a plain HTTP request may do what a session does, and returns the client's address. @throws TrunklineError */
  private admitClient(request: IncomingMessage): string {
    const error = this.sessionRefusal(request);
    if (error !== undefined) throw error;
    return this.proxies.clientOf(request);
  }

  private answer(request: IncomingMessage, response: ServerResponse): void {
    this.route(request, response).catch((error) => this.fail(response, error));
  }

  private fail(response: ServerResponse, error: unknown): void {
    if (error instanceof TrunklineError) this.responder.refuse(response, error);
    else {
      this.log.error({ failure: 'internal', error: String(error), url: response.req.url }, 'an HTTP request failed');
      this.responder.fail(response, 500, 'STATE_INVALID', 'internal error: see the dispatcher log for details');
    }
  }

  /** Checks the Host and Origin guards, then dispatches the request by path. */
  private async route(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const { method = '', url: target = '' } = request;
    const { url, fullPath, path, isInside, isHealthCheck, file, route } = this.locations.find(target);
    const refused = this.guard(request, isHealthCheck, file?.shared ? 'any' : route && 'client');
    if (refused !== undefined) {
      const responder = route === undefined ? this.responder : this.clients.responder;
      responder.fail(response, refused.status, 'FORBIDDEN', refused.message);
      return;
    }
    if (route !== undefined && request.headers.origin !== undefined) {
      setCorsHeaders(request, response, this.guards!.isListed(request) ? 'listed' : 'own');
    }
    // HAProxy's health check uses OPTIONS by default.
    if (isHealthCheck && ['GET', 'HEAD', 'OPTIONS'].includes(method)) {
      await this.handlers[path]!(request, response, url!);
      return;
    }
    if (url === undefined || !isInside) {
      this.outsideBasePath(response, fullPath);
      return;
    }
    if (route !== undefined) return this.clients.answer(route, request, response);
    url.pathname = path;
    if (this.port.connections.isOverloaded && !METRICS_PATHS.includes(path)) {
      const message = `more than ${this.limits.connections} HTTP requests are in progress: retry later`;
      this.subject.core.failures.note('limit', message);
      this.responder.fail(response, 503, 'LIMIT_EXCEEDED', message, true);
      return;
    }
    // Check readiness before the credentials, because the management API that verifies them may not exist yet.
    if (path.startsWith(REMOTE_PATH) && credentialsOf(request.headers.authorization)) this.checkReady();
    const credentials = this.remoteApi && credentialsOf(request.headers.authorization);
    if (credentials !== undefined && path.startsWith(REMOTE_PATH)) {
      await this.answerRemote(request, response, url, credentials);
      return;
    }
    const view = /^\/api\/([a-z]+)$/i.exec(path)?.[1] ?? '';
    const isAction = path === '/api/do';
    const handler = isAction ? this.act : Object.hasOwn(views, view) ? this.view : this.handlers[path];
    if (handler === undefined && file === undefined) {
      this.responder.fail(
        response,
        404,
        'OPTION_INVALID',
        `${fullPath} not found; see ${this.basePath}/openapi.json for the available paths`,
      );
    } else if (isAction ? method !== 'POST' : !isRead(request)) {
      response.setHeader('allow', isAction ? 'POST' : 'GET, HEAD');
      this.responder.fail(response, 405, 'OPTION_INVALID', `${path} requires the method ${isAction ? 'POST' : 'GET'}`);
    } else if (file !== undefined) await this.file(request, response, file);
    else await handler!.call(this, request, response, url);
  }

  private outsideBasePath(response: ServerResponse, path: string): void {
    const location = `${this.basePath}/`;
    // The console's links are relative, so its URL needs the trailing slash.
    if (path === '/' || (path !== '' && path === this.basePath)) {
      this.responder.send(response, 302, 'text/plain; charset=utf-8', '', { location });
    } else this.responder.fail(response, 404, 'OPTION_INVALID', `${path} not found; all paths start with ${location}`);
  }

  private readonly handlers: Readonly<Record<string, HttpHandler | undefined>> = Object.assign(Object.create(null), {
    '/': (request: IncomingMessage, response: ServerResponse) => this.root(request, response),
    // Finding this out by connecting would count as a failed login.
    '/console/login.json': (_: IncomingMessage, response: ServerResponse) => {
      const visitor = this.subject.authenticator.recall('');
      const needsToken = visitor === undefined || isUnchecked(visitor);
      this.responder.send(response, 200, 'application/json', JSON.stringify({ needsToken }));
    },
    // The liveness check always returns 200, because being able to respond shows that the event loop is running.
    '/healthz': (_: IncomingMessage, response: ServerResponse) => this.state(response, 200, 'ok'),
    '/readyz': (_: IncomingMessage, response: ServerResponse, { searchParams }: URL) => {
      // This fails on all nodes while NATS is down, so a load balancer has to ask for it.
      if (searchParams.has('cluster') && this.subject.isInContact === false) {
        this.state(response, 503, 'not in contact with the cluster');
        return;
      }
      // A rollout must not stop the next node while this one could not take over the replicated queues.
      const copy = this.subject.cluster?.nodes().find(({ self }) => self)?.replica?.state;
      const { isMember = true, hasCaughtUp = true } = this.subject;
      const hasQueues = hasCaughtUp && copy !== 'loading' && copy !== 'failed';
      const isReady =
        this.isReady && !this.isShutdownAnnounced && isMember && (hasQueues || searchParams.has('streams'));
      this.state(response, isReady ? 200 : 503, isReady ? 'ready' : 'not ready');
    },
    '/metrics': (request: IncomingMessage, response: ServerResponse) => this.scrape(request, response, 'own'),
    '/metrics/cluster': (request: IncomingMessage, response: ServerResponse) =>
      this.scrape(request, response, 'ofCluster'),
    '/openapi.json': (request: IncomingMessage, response: ServerResponse) => this.describe(request, response),
  });

  /** Serves the OpenAPI document. It is public, but it names only the services and queues that the caller may use. */
  private async describe(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const { configuration } = this.subject;
    const caller = allowsAnonymous(configuration) || tokenOf(request) !== '' ? await this.callerOf(request) : undefined;
    const role = caller?.barred === 'proxied' ? undefined : caller?.principal?.role;
    const document = openApi(dispatcherVersion, this.basePath, clientPaths(configuration, role));
    this.responder.json(response, writeJson(document)!);
  }

  private state(response: ServerResponse, status: number, text: string): void {
    this.responder.send(response, status, 'text/plain; charset=utf-8', `${text}\n`);
  }

  /** Serves the console to browsers, and a list of paths to other clients. */
  private async root(request: IncomingMessage, response: ServerResponse): Promise<void> {
    if (request.headers.accept?.includes('text/html') === true) await this.file(request, response, CONSOLE);
    else this.index(response);
  }

  private index(response: ServerResponse): void {
    const admin = [...Object.keys(views).map((name) => `/api/${name}`), '/api/do'];
    const paths = [...CLIENT_PATHS, ...admin, ...Object.keys(this.handlers)];
    this.state(
      response,
      200,
      `Trunkline dispatcher ${dispatcherVersion}\n\n${paths.map((path) => this.basePath + path).join('\n')}`,
    );
  }

  private async file(request: IncomingMessage, response: ServerResponse, file: StaticFile): Promise<void> {
    const content = await contentOf(file);
    if (content === undefined) {
      this.responder.fail(response, 404, 'OPTION_INVALID', `${file.name} was not built`);
      return;
    }
    const shared = { 'access-control-allow-origin': '*', 'cross-origin-resource-policy': 'cross-origin' };
    const { plain, gzip, tag } = content;
    const known = isNotModified(request, tag);
    const compressed = !known && /\bgzip\b/.test(String(request.headers['accept-encoding'] ?? ''));
    this.responder.send(response, known ? 304 : 200, file.type, known ? '' : compressed ? gzip : plain, {
      'cache-control': 'no-cache',
      etag: tag,
      vary: 'accept, accept-encoding',
      ...(compressed ? { 'content-encoding': 'gzip' } : {}),
      ...(file.shared ? shared : {}),
      ...(file.type.startsWith('text/html') ? { 'content-security-policy': PAGE_POLICY } : {}),
    });
  }

  /**
   * Authenticates an HTTP request by its bearer token. A request without a token gets the configured anonymous role.
   * @throws TrunklineError UNAUTHENTICATED if the token is invalid, or is required but missing.
   */
  private async callerOf(request: IncomingMessage, quota = ''): Promise<Caller> {
    return this.callerFor(request, await this.authentication.identify(tokenOf(request), this.clientOf(request, quota)));
  }

  private clientOf(request: IncomingMessage, quota = ''): HttpClient {
    const address = this.proxies.clientOf(request);
    return { address, label: address, quota };
  }

  private callerFor(request: IncomingMessage, principal: Principal): Caller {
    const address = this.proxies.clientOf(request);
    return { via: 'http', name: address, address, barred: this.barOf(request, principal), principal };
  }

  /** A request that looks local may have come through a proxy, so looking local never grants an admin right. */
  private barOf(request: IncomingMessage, principal: Principal): Bar | undefined {
    if (this.isUnprotected(request)) return 'proxied';
    if (isUnchecked(principal)) return 'noAdminToken';
    if (principal.by === 'nothing') return 'anonymous';
    return principal.localOnly === true ? 'localOnly' : undefined;
  }

  /**
   * Checks a caller's credentials again after its request body has arrived, which the client can delay.
   * @throws TrunklineError UNAUTHENTICATED
   */
  private async refreshed(caller: Caller): Promise<Caller> {
    const principal = await this.subject.authenticator.refresh(caller.principal!, caller.address!);
    if (principal instanceof TrunklineError) throw principal;
    return { ...caller, principal };
  }

  /** Handles a management API request, which carries HTTP Basic credentials. */
  private async answerRemote(
    request: IncomingMessage,
    response: ServerResponse,
    url: URL,
    [name, password]: readonly [string, string],
  ): Promise<void> {
    const send = (status: number, body: string, headers = {}) =>
      this.responder.send(response, status, 'application/json', body, headers);
    const { method = '', headers } = request;
    const hasBody = headers['transfer-encoding'] !== undefined || Number(headers['content-length'] ?? 0) > 0;
    const refused = hasBody || method === 'POST' ? checkAction(request) : undefined;
    if (refused !== undefined) {
      send(refused.status, writeJson({ error: 'bad_request', reason: refused.message })!);
      return;
    }
    const client = this.clientOf(request);
    const { address } = client;
    this.authentication.count(client);
    const login = await this.subject.core.limits.limitFailures(address, address, () =>
      this.remoteApi!.logIn(name, password, address),
    );
    if (login === undefined) {
      const challenge = { 'www-authenticate': 'Basic realm="trunkline"' };
      send(401, '{"error":"not_authorised","reason":"Login failed"}', challenge);
      return;
    }
    const caller = this.callerFor(request, this.authentication.accept(login.principal, client));
    this.checkReady();
    const path = url.pathname.slice(REMOTE_PATH.length).split('/');
    // Node.js decodes header values as Latin-1.
    const reason = Buffer.from(String(headers['x-reason'] ?? ''), 'latin1').toString() || undefined;
    const ask = (body: string, current: Caller) =>
      this.remoteApi!.answer({ method, path, query: url.searchParams, body, reason, caller: current, login });
    const answer = await (hasBody
      ? this.withRemoteBody(request, login.principal, async (body) => ask(body, await this.refreshed(caller)))
      : ask('', caller));
    send(answer.status, answer.body, answer.headers);
  }

  /**
   * Reads the body of a management API request, which counts against the memory budget until `use` has finished.
   * Imported definitions can be large, so concurrent large bodies are limited.
   * @throws TrunklineError LIMIT_EXCEEDED, MESSAGE_TOO_LARGE
   */
  private async withRemoteBody<T>(
    request: IncomingMessage,
    { role }: Principal,
    use: (body: string) => Promise<T>,
  ): Promise<T> {
    const isLong = !(Number(request.headers['content-length']) <= MAX_BODY);
    const { memory } = this.subject.core;
    const share = memory.share(LONG_BODY_SHARE);
    const max = role.maxMessage(isLong ? Math.min(MAX_LONG_BODY, share) : MAX_BODY);
    const size = isLong ? Math.min(max, Number(request.headers['content-length'] ?? max)) : 0;
    if (isLong && (this.longBodies >= MAX_LONG_BODIES || this.longBodyBytes + size > share)) {
      this.subject.core.failures.note('limit', 'too many large HTTP requests in progress');
      throw new TrunklineError('LIMIT_EXCEEDED', 'too many large requests in progress: retry later', {
        retryable: true,
      });
    }
    let charged = 0;
    const charge = (bytes: number) => {
      charged += bytes;
      memory.incoming.add(bytes);
      return undefined;
    };
    if (isLong) this.longBodies++;
    this.longBodyBytes += size;
    try {
      return await use((await bodyOf(request, max, charge)).toString());
    } finally {
      if (isLong) this.longBodies--;
      this.longBodyBytes -= size;
      charge(-charged);
    }
  }

  private async scrape(request: IncomingMessage, response: ServerResponse, which: 'own' | 'ofCluster'): Promise<void> {
    // Scrapes have their own rate limit, so that a busy client with the same address cannot use it up.
    this.subject.admin.authorize(await this.callerOf(request, 'metrics'), 'metrics', 'show metrics');
    this.metricsResponder.send(response, 200, 'text/plain; version=0.0.4; charset=utf-8', await this.scrapes[which]());
  }

  private async view(request: IncomingMessage, response: ServerResponse, url: URL): Promise<void> {
    const caller = await this.callerOf(request);
    this.checkReady();
    const question = paramsOf(url.pathname.slice('/api/'.length), url.searchParams);
    if (question.every === undefined || request.method === 'HEAD') {
      this.responder.json(response, await this.subject.admin.ask(caller, question));
      return;
    }
    // The client may have disconnected during authentication, in which case no `close` event would end the view.
    if (response.destroyed) return;
    if (!this.port.mayStayOpen(request.socket)) {
      this.responder.fail(response, 503, 'LIMIT_EXCEEDED', AT_FILE_LIMIT, true);
      return;
    }
    const end = this.subject.admin.watch(caller, question, new LiveResponse(response, this.limits.takeMs));
    response.on('close', end);
    this.port.connections.becomeStream(request.socket);
    this.responder.begin(response, 'application/x-ndjson');
  }

  private async act(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const refused = checkAction(request);
    if (refused !== undefined) {
      this.subject.core.failures.note('permission', refused.message);
      this.responder.fail(response, refused.status, 'FORBIDDEN', refused.message);
      return;
    }
    const caller = await this.callerOf(request);
    this.checkReady();
    const action = jsonOf('the body', await bodyOf(request));
    if (typeof action !== 'object' || action === null || !('do' in action)) {
      throw new TrunklineError('PARAMS_INVALID', 'the body must be {"do": ACTION, …}');
    }
    this.responder.json(response, await this.subject.admin.ask(await this.refreshed(caller), action));
  }

  private checkReady(): void {
    if (!this.isReady) throw this.notReady();
  }

  async close(): Promise<void> {
    this.scrapes.close();
    await Promise.all([this.port.close(), this.webSockets?.close()]);
  }
}
