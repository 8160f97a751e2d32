import { createRequire } from 'node:module';
import type * as ToughCookie from 'tough-cookie';
import type { ResponseHead } from './transport.js';

/** @limit Cookies of a login's session | {count} | Further names are ignored. */
const MAX_COOKIES = 100;
/** Stands in for the byte A0, which the parser would trim as a space, although "à" ends with it in UTF-8. */
const MASK = '\u0100';

/** The library takes 7 MB of memory, so only a login with cookies loads it. */
const load = createRequire(import.meta.url);

interface Cookie {
  readonly name: string;
  readonly value: string;
  /** The domain and path, which a deletion must match. */
  readonly scope: string;
  /** In ms. Infinite for a session cookie, and not positive for a deletion. */
  readonly lifetime: number;
}

/** Returns the last cookie that a response sets or deletes for each name and scope (RFC 6265, section 5). */
function changesIn({ cookies = [], header }: Omit<ResponseHead, 'status'>, url: string): Cookie[] {
  const { parse, defaultPath } = load('tough-cookie') as typeof ToughCookie;
  const { hostname, pathname } = new URL(url);
  const date = Date.parse(header('date') ?? '') || Date.now();
  const changes = new Map<string, Cookie>();
  for (const text of cookies) {
    const cookie = parse(text.replaceAll('\xa0', MASK));
    if (cookie === undefined) continue;
    const [name, value] = [cookie.key.replaceAll(MASK, '\xa0'), cookie.value.replaceAll(MASK, '\xa0')];
    const scope = `${cookie.domain ?? hostname};${cookie.path ?? defaultPath(pathname)}`;
    const lifetime = value === '' ? 0 : cookie.expiryTime(new Date(date))! - date;
    changes.delete(`${name};${scope}`);
    changes.set(`${name};${scope}`, { name, value, scope, lifetime });
  }
  return [...changes.values()];
}

/** The cookies of one session. Every request carries all of them, whatever their domain and path. */
export class CookieJar {
  /** The lifetimes of the required cookies, in ms. They decide when the session ends, so no cookie of the login expires. */
  readonly lifetimes: readonly number[];
  private readonly cookies = new Map<string, Cookie & { readonly expiresAt: number }>();
  /** The names of the login's cookies that may be the session's. */
  private readonly required: readonly string[];

  constructor(login: Omit<ResponseHead, 'status'>, url: string, sessionCookie?: string) {
    this.update(login, url, Number.POSITIVE_INFINITY);
    this.required = [...this.cookies.keys()].filter((name) => name === (sessionCookie ?? name));
    this.lifetimes = this.required.map((name) => this.cookies.get(name)!.lifetime);
  }

  /** Whether some or all cookies that may be the session's have been deleted, or their replacements have expired. */
  lacks(how: 'some' | 'every', now: number): boolean {
    return this.required[how]((name) => (this.cookies.get(name)?.expiresAt ?? now) <= now);
  }

  /** Returns the value of the Cookie header. */
  headerAt(now: number): string {
    for (const { name, expiresAt } of this.cookies.values()) if (expiresAt <= now) this.cookies.delete(name);
    return [...this.cookies.values()].map(({ name, value }) => `${name}=${value}`).join('; ');
  }

  /** The values, also as an error text would quote them in UTF-8. */
  get secrets(): string[] {
    return [...this.cookies.values()].flatMap(({ value }) => [value, Buffer.from(value, 'latin1').toString()]);
  }

  /** Applies the cookies of a response. */
  update(response: Omit<ResponseHead, 'status'>, url: string, now: number): void {
    const { cookies } = this;
    for (const cookie of changesIn(response, url)) {
      const { name, scope, lifetime } = cookie;
      if (lifetime <= 0 && cookies.get(name)?.scope === scope) cookies.delete(name);
      if (lifetime > 0 && (cookies.has(name) || cookies.size < MAX_COOKIES))
        cookies.set(name, { ...cookie, expiresAt: now + lifetime });
    }
  }
}
