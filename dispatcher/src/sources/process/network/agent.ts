import { type ClientRequest, Agent as HttpAgent } from 'node:http';
import { Agent as HttpsAgent } from 'node:https';
import { isIP, type Socket } from 'node:net';
import { checkServerIdentity, type PeerCertificate } from 'node:tls';
import { HttpProxyAgent } from 'http-proxy-agent';
import { HttpsProxyAgent } from 'https-proxy-agent';
import { isHttpProxy, proxyFromEnvironment, SECURE } from '../../../forward-proxy.js';
import type { EndpointDefinition } from '../../kinds/endpoint.js';
import { SourceError } from '../source.js';

/** An idle connection is closed before most servers close it, so that a request does not meet a closing connection, in ms. */
const IDLE_TIMEOUT = 4000;
/** Time for each address of a host but the last, in ms. The default of 500 ms is too short for a distant host. */
const ADDRESS_TIMEOUT = 2000;
/** Interval at which a request that waits for its tunnel is checked, in ms. Without a socket, its abort emits no event. */
const CHECK_EVERY = 250;

/** The connection pools of one source, which apply its `tls` and `proxy`. */
export class Agents {
  private readonly agents = new Map<string, HttpAgent>();

  constructor(private readonly definition: Pick<EndpointDefinition, 'tls' | 'proxy'>) {}

  /**
   * Returns the options of a request or WebSocket handshake.
   * @throws SourceError if the environment names a proxy that is not supported.
   */
  optionsFor(url: URL): { readonly agent: HttpAgent } {
    const { tls, proxy: given } = this.definition;
    const proxy =
      given === undefined ? proxyFromEnvironment(url, process.env) : typeof given === 'string' ? given : undefined;
    const agent = this.agents.getOrInsertComputed(`${url.protocol} ${proxy}`, () => createAgent(url.protocol, proxy));
    return { agent, ...tls };
  }

  close(): void {
    for (const agent of this.agents.values()) agent.destroy();
  }
}

function createAgent(protocol: string, proxy: string | undefined): HttpAgent {
  const options = { keepAlive: true, timeout: IDLE_TIMEOUT, autoSelectFamilyAttemptTimeout: ADDRESS_TIMEOUT };
  if (proxy === undefined) return SECURE.includes(protocol) ? new HttpsAgent(options) : new HttpAgent(options);
  if (!isHttpProxy(proxy)) {
    throw new SourceError('the proxy in the environment is not an HTTP proxy; set "proxy" for this source', true);
  }
  // Many proxies allow CONNECT only for the port of HTTPS.
  return protocol === 'http:' ? new HttpProxyAgent(proxy, options) : new TunnelAgent(proxy, options);
}

/** Reports a refused CONNECT as a failure of the proxy. The base class passes it on as the response of the source. */
class TunnelAgent extends HttpsProxyAgent<string> {
  constructor(...given: ConstructorParameters<typeof HttpsProxyAgent<string>>) {
    super(...given);
    // The base class discards the options of the pool.
    this.options = { ...this.options, timeout: IDLE_TIMEOUT };
  }

  override async connect(...[request, options]: Parameters<HttpsProxyAgent<string>['connect']>) {
    let status = 0;
    request.on('proxyConnect', ({ statusCode }: { statusCode: number }) => {
      status = statusCode;
    });
    const abandoned = new AbortController();
    const check = setInterval(() => request.destroyed && abandoned.abort(), CHECK_EVERY).unref();
    // The base class opens its socket with these options before it first waits.
    Object.assign(this.connectOpts, { signal: abandoned.signal });
    // It omits `host` from the handshake, so an IP address would be checked against the name of the proxy.
    const identity = isIP(options.host ?? '') !== 0 && {
      checkServerIdentity: (_: string, certificate: PeerCertificate) => checkServerIdentity(options.host!, certificate),
    };
    const socket = await super.connect(request, { ...options, ...identity }).finally(() => clearInterval(check));
    if (status === 200) return markConnecting(socket, request);
    socket.destroy();
    throw new SourceError(`the proxy answered ${status} instead of connecting`, true);
  }
}

/**
 * Marks a tunnel as connecting until the request has it. Node.js resets any other socket with unread data, and
 * the server's part of the TLS handshake may have arrived already.
 */
function markConnecting(socket: Socket, request: ClientRequest): Socket {
  const unmark = () => {
    request.off('socket', unmark).off('close', unmark);
    Reflect.set(socket, 'connecting', false);
  };
  request.prependListener('socket', unmark).on('close', unmark);
  Reflect.set(socket, 'connecting', true);
  return socket;
}
