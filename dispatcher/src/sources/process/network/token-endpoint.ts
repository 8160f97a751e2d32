import { writeJson } from '@trunkline/proto/internal';
import { asDictionary, type Dictionary } from '../../../options/json.js';
import type { EndpointDefinition } from '../../kinds/endpoint.js';
import { postsJson } from '../../kinds/oauth.js';
import { parseDocument } from '../document.js';
import type { Header } from '../rate-limit.js';
import { type SourceContext, SourceError, Timeout } from '../source.js';
import { Agents } from './agent.js';
import { usesCookies } from './login.js';
import { isUntrusted, networkError, nodeTransport, readBody, type SourceRequest, type Transport } from './transport.js';

/** Minimum timeout of a request with a refresh token, in ms. The answer may hold the only valid successor. */
const ROTATION_TIMEOUT = 60_000;
/** Maximum size of an answer, in bytes. */
const MAX_ANSWER = 1024 * 1024;

export interface TokenAnswer {
  readonly status: number;
  readonly header: Header;
  readonly fields: Dictionary;
  /** The JSON body, which need not be an object. */
  readonly value: unknown;
  readonly cookies: readonly string[];
}

/** Sends the token requests of a source on connections of their own, which outlive the source. */
export class TokenEndpoint {
  /** @param transport Default: the network. */
  constructor(
    private readonly source: EndpointDefinition,
    private readonly context: SourceContext,
    private readonly transport: Transport | undefined,
  ) {}

  /** @throws SourceError */
  async post(form: Readonly<Record<string, string>>): Promise<TokenAnswer> {
    const { url, headers, json } = this.source.oauth!;
    const request = {
      method: 'POST',
      url,
      headers: {
        'user-agent': this.source.headers['user-agent'] ?? 'trunkline',
        accept: 'application/json',
        'content-type': 'application/x-www-form-urlencoded',
        ...headers,
      },
      body: postsJson(headers) ? writeJson({ ...json, ...form }) : new URLSearchParams(form).toString(),
    };
    const limit = Math.max(this.source.timeout, 'refresh_token' in form ? ROTATION_TIMEOUT : 0);
    const controller = new AbortController();
    const timer = new Timeout(this.context.timers, () =>
      controller.abort(new SourceError(`no response within ${limit / 1000} s`)),
    );
    const { signal } = controller;
    timer.start(limit);
    try {
      return await new Promise((resolve, reject) => {
        signal.addEventListener('abort', () => reject(signal.reason));
        this.sendTrusting(request, signal).then(resolve, reject);
      });
    } catch (error) {
      throw networkError(error);
    } finally {
      timer.stop();
    }
  }

  /**
   * A private API can have a public token endpoint, so the usual authorities apply to another host if `tls.caFile` does
   * not. A failed handshake has sent nothing.
   */
  private async sendTrusting(request: SourceRequest, signal: AbortSignal): Promise<TokenAnswer> {
    const { url, tls } = this.source;
    try {
      return await this.send(request, tls, signal);
    } catch (error) {
      const { ca, ...identity } = tls ?? {};
      if (ca === undefined || !isUntrusted(error) || new URL(url).host === new URL(request.url).host) throw error;
      return this.send(request, identity, signal);
    }
  }

  private async send(request: SourceRequest, tls: EndpointDefinition['tls'], signal: AbortSignal) {
    const agents = new Agents({ ...this.source, ...(tls && { tls }) });
    // The strict parser rejects a whole answer for a control character in one cookie. The connection is used only once.
    const insecureHTTPParser = usesCookies(this.source.oauth!);
    const transport = this.transport ?? nodeTransport((url) => ({ ...agents.optionsFor(url), insecureHTTPParser }));
    try {
      const { status, header, chunks, cookies = [] } = await transport(request, signal);
      const body = await readBody(chunks, MAX_ANSWER);
      const value = body && parseDocument(body)?.value;
      return { status, header, cookies, value, fields: asDictionary(value) };
    } finally {
      agents.close();
    }
  }
}
