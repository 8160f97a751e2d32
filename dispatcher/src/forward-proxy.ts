// Chooses the forward proxy of an outgoing request. Node.js itself knows no ALL_PROXY and no CIDR ranges in NO_PROXY.
import { BlockList, isIP } from 'node:net';

export const SECURE = ['https:', 'wss:'];
/** A proxy would reach its own host at these addresses. */
const LOOPBACK = ['localhost', '127.0.0.0/8', '::1'];

type Environment = Readonly<Record<string, string | undefined>>;

/** Whether a host is an IP address in a range such as `10.0.0.0/8`. Like curl, this does not resolve a name. */
function isInRange(host: string, range: string): boolean {
  const [, network = '', prefix] = /^\[?([^/\]]+)\]?\/(\d+)$/.exec(range) ?? [];
  const version = isIP(host);
  if (version === 0 || isIP(network) !== version || Number(prefix) > (version === 4 ? 32 : 128)) return false;
  const family = version === 4 ? 'ipv4' : 'ipv6';
  const list = new BlockList();
  list.addSubnet(network, Number(prefix), family);
  return list.check(host, family);
}

/** Returns the proxy that the environment names for a URL, by the rules of curl. A loopback address has none. */
export function proxyFromEnvironment({ protocol, hostname, port }: URL, environment: Environment): string | undefined {
  const read = (name: string) => environment[name] || environment[name.toUpperCase()] || undefined;
  const isSecure = SECURE.includes(protocol);
  const host = hostname.replace(/^\[|\]$/g, '');
  const isExempt = (entry: string) => {
    const [, name = entry, only] = /^(\[.*\]|[^:]*):(\d+)$/.exec(entry) ?? [];
    const domain = name.replace(/^\*?\.|^\[|\]$/g, '');
    const isSamePort = only === undefined || only === (port || (isSecure ? '443' : '80'));
    return entry === '*' || isInRange(host, entry) || (isSamePort && (host === domain || host.endsWith(`.${domain}`)));
  };
  const listed =
    read('no_proxy')
      ?.toLowerCase()
      .split(/[\s,]+/) ?? [];
  if ([...LOOPBACK, ...listed].some(isExempt)) return undefined;
  const proxy = read(isSecure ? 'https_proxy' : 'http_proxy') ?? read('all_proxy');
  return proxy === undefined || proxy.includes('://') ? proxy : `http://${proxy}`;
}

export const isHttpProxy = (proxy: string): boolean => /^https?:\/\//.test(proxy) && URL.canParse(proxy);
