import { hostText } from '../address.js';

/** Returns the listener's own `host:port` names: the loopback names and the host that it listens on. */
export function ownHosts(host: string, port: number): string[] {
  const names = new Set(['127.0.0.1', 'localhost', '[::1]', hostText(host)]);
  return [...names].map((name) => `${name}:${port}`);
}

/**
 * Allowlist of browser origins for WebSocket connections. Without it, a page from any site could reach a port on the
 * user's machine. Requests without an Origin header do not come from browsers and are allowed. Comparing Origin with
 * Host is not enough, because of DNS rebinding.
 */
export class Origins {
  private readonly allowed: ReadonlySet<string>;

  /**
   * @param hosts The listener's own `host:port` names.
   * @param others Additional allowed origins, such as `https://app.example.com`.
   */
  constructor(hosts: readonly string[], others: readonly string[]) {
    const own = hosts.flatMap((host) => [`http://${host}`, `https://${host}`]).filter((text) => URL.canParse(text));
    this.allowed = new Set([...own.map((text) => new URL(text).origin), ...others]);
  }

  /**
   * @param origin The Origin header. Sandboxed pages and local files send `null`, which matches none of the listener's
   * own origins.
   */
  allows(origin: string | undefined): boolean {
    return origin === undefined || this.allowed.has(origin);
  }
}
