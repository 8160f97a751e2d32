import { existsSync, readFileSync } from 'node:fs';
import { rootCertificates } from 'node:tls';
import { writeJson } from '@trunkline/proto/internal';
import { asDictionary, type Dictionary } from '../../../options/json.js';
import type { EndpointDefinition } from '../../kinds/endpoint.js';
import { postsJson } from '../../kinds/oauth.js';
import { parseDocument } from '../document.js';
import type { Header } from '../rate-limit.js';
import { type SourceContext, SourceError, Timeout } from '../source.js';
import { Agents } from './agent.js';
import { networkError, nodeTransport, readBody, type SourceRequest, type Transport } from './transport.js';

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
        this.send(request, signal).then(resolve, reject);
      });
    } catch (error) {
      throw networkError(error);
    } finally {
      timer.stop();
    }
  }

  /** A private API can have a public token endpoint, so another host may also have a certificate of the usual authorities. */
  private tlsFor(address: string): EndpointDefinition['tls'] {
    const { url, tls } = this.source;
    if (tls?.ca === undefined || new URL(url).host === new URL(address).host) return tls;
    const { NODE_EXTRA_CA_CERTS: file = '' } = process.env;
    const extra = existsSync(file) ? readFileSync(file, 'utf8') : '';
    return { ...tls, ca: [tls.ca, ...rootCertificates, extra].join('\n') };
  }

  private async send(request: SourceRequest, signal: AbortSignal): Promise<TokenAnswer> {
    const tls = this.tlsFor(request.url);
    const agents = new Agents({ ...this.source, ...(tls && { tls }) });
    const transport = this.transport ?? nodeTransport((url) => agents.optionsFor(url));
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
