import type { IncomingHttpHeaders, IncomingMessage } from 'node:http';
import { BlockList, isIP, type Socket, SocketAddress } from 'node:net';

/** Headers that proxies and content delivery networks add to the requests that they forward. */
const PROXY_HEADER =
  /^(forwarded|via|cdn-loop|x-forwarded(-.*)?|x-original-.*|x-real-ip|x-envoy-.*|(.*-)?(client|connecting)-ip)$/;
const LOOPBACK_HOST = /^(localhost|127(\.\d{1,3}){3}|\[::1\]|0\.0\.0\.0)(:\d+)?$/i;
/** One `name=value` pair of a Forwarded header (RFC 7239) and the separator after it. */
const FORWARDED_PAIR = /\s*([^\s=;,"]+)=(?:"((?:[^"\\]|\\.)*)"|([^\s;,"]*))\s*(;\s*,|[;,]|$)/gy;

/**
 * The reverse proxies whose X-Forwarded-For and Forwarded headers are believed.
 * @internal
 */
export class TrustedProxies {
  private readonly ranges = new BlockList();
  private readonly isEmpty: boolean;
  /** Checking an address takes several microseconds, and a connection carries many requests. */
  private readonly peers = new WeakMap<Socket, { readonly peer: string; readonly isTrusted: boolean }>();

  /** @param entries IP addresses and CIDR ranges, each of which must pass `isValid`. */
  constructor(entries: readonly string[] = []) {
    this.isEmpty = entries.length === 0;
    for (const entry of entries) {
      const [address = '', bits] = entry.split('/');
      if (bits === undefined) this.ranges.addAddress(address, familyOf(address));
      else this.ranges.addSubnet(address, Number(bits), familyOf(address));
    }
  }

  /** Whether the text is an IP address or a CIDR range. */
  static isValid(entry: string): boolean {
    const [, address = '', bits = '0'] = /^([^/%]+)(?:\/(\d{1,3}))?$/.exec(entry) ?? [];
    const version = isIP(address);
    return version !== 0 && Number(bits) <= (version === 4 ? 32 : 128);
  }

  /** Returns the IP address of the client that sent a request, or an empty string if the connection has closed. */
  clientOf({ socket, headers }: IncomingMessage): string {
    const { peer, isTrusted } = this.peerOf(socket);
    if (!isTrusted) return peer;
    const { forwarded, 'x-forwarded-for': list } = headers;
    const [first = peer, second = first] = [
      ...(list === undefined ? [] : [String(list).split(',')]),
      ...(forwarded === undefined ? [] : [forwardedHops(forwarded)]),
    ].map((hops) => this.lastUntrusted(hops, peer));
    // Most proxies maintain one of the two headers and pass the other on unchanged. If the headers disagree, the client
    // wrote one of them, and nothing shows which.
    return first === second ? first : peer;
  }

  /**
   * Whether a request comes directly from a process on this machine, as far as the request shows. HAProxy gives
   * itself away by passing on the client's Host header, and nginx before 1.29.7 by using HTTP/1.0. A later nginx can
   * look local, so use the result only to refuse a request, and never to grant an admin right.
   */
  isLocal({ socket, headers, httpVersion }: IncomingMessage): boolean {
    const { peer, isTrusted } = this.peerOf(socket);
    if ((peer !== '::1' && !peer.startsWith('127.')) || isTrusted) return false;
    if (httpVersion !== '1.1' || !LOOPBACK_HOST.test(headers.host ?? '')) return false;
    return !isForwarded(headers);
  }

  private peerOf(socket: Socket): { readonly peer: string; readonly isTrusted: boolean } {
    let known = this.peers.get(socket);
    if (known === undefined) {
      const peer = ipAddressOf(socket.remoteAddress ?? '') ?? '';
      known = { peer, isTrusted: this.has(peer) };
      this.peers.set(socket, known);
    }
    return known;
  }

  private has(address: string): boolean {
    return !this.isEmpty && address !== '' && this.ranges.check(address, familyOf(address));
  }

  /**
   * Follows a list of hops backwards. Each proxy appends the address of its own peer, so everything before the first
   * untrusted address was written by the client.
   */
  private lastUntrusted(hops: readonly string[], peer: string): string {
    let client = peer;
    for (let index = hops.length - 1; index >= 0 && this.has(client); index--) {
      const address = ipAddressOf(hops[index]!.trim());
      if (address === undefined) break;
      client = address;
    }
    return client;
  }
}

/**
 * Returns true if the headers show that the request came through a proxy.
 * @internal
 */
export function isForwarded(headers: IncomingHttpHeaders): boolean {
  return Object.keys(headers).some((name) => PROXY_HEADER.test(name));
}

const familyOf = (address: string) => (address.includes(':') ? 'ipv6' : 'ipv4');

/** Returns the `for` value of each element of a Forwarded header. A malformed header has no hops. */
function forwardedHops(header: string): string[] {
  const hops = [''];
  let parsed = 0;
  for (const [pair, name, quoted, token, separator] of header.matchAll(FORWARDED_PAIR)) {
    parsed += pair.length;
    if (name!.toLowerCase() === 'for') hops[hops.length - 1] = quoted ?? token!;
    if (separator!.endsWith(',')) hops.push('');
  }
  return parsed === header.length ? hops : [];
}

/**
 * Returns the canonical form of an IP address that may have brackets and a port, so that one client has one rate limit.
 * Returns undefined for any other text, such as `unknown`.
 */
function ipAddressOf(text: string): string | undefined {
  const [, bracketed, withPort] = /^(?:\[(.+)\](?::[\w.-]+)?|([\d.]+):[\w.-]+)$/.exec(text) ?? [];
  const address = (bracketed ?? withPort ?? text).replace(/%.*/, '');
  const version = isIP(address);
  if (version !== 6) return version === 4 ? address : undefined;
  return new SocketAddress({ address, family: 'ipv6' }).address.replace(/^::ffff:(?=.*\.)/, '');
}
