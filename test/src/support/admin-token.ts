// A dispatcher without configured credentials grants admin rights over HTTP and WebSocket only for its generated token.
// The harnesses record the token of each dispatcher that they start, under the URL of its HTTP port.
import { existsSync, readFileSync } from 'node:fs';

const tokens = new Map<string, string>();
const keyOf = (url: string | URL) => new URL(url).port;

/** Records the token in a console link, such as `Daemon.consoleUrl`. */
export function noteConsoleUrl(link: string | undefined): void {
  if (link === undefined) return;
  const [, token] = link.split('#token=');
  if (token === undefined) tokens.delete(keyOf(link));
  else tokens.set(keyOf(link), token);
}

/** Returns a function that takes the parts of a dispatcher's standard error, and reads the token file that the log names. */
export function followLog(): (text: string) => void {
  let rest = '';
  return (text) => {
    const lines = (rest + text).split('\n');
    rest = lines.pop()!;
    for (const line of lines) {
      if (!line.startsWith('{') || !line.endsWith('"msg":"HTTP port open"}')) continue;
      const { http, adminTokenFile: file = '' } = JSON.parse(line);
      noteConsoleUrl(existsSync(file) ? `${http}/#token=${readFileSync(file, 'utf8').trim()}` : http);
    }
  };
}

/** Returns the admin token of the dispatcher at a URL, or undefined if it has credentials of its own. */
export const adminTokenAt = (url: string | URL): string | undefined => tokens.get(keyOf(url));

export function adminHeaders(url: string | URL): { authorization?: string } {
  const token = adminTokenAt(url);
  return token === undefined ? {} : { authorization: `Bearer ${token}` };
}

/** The `Authorization` header with which `guest` uses the management API. */
export const guestLogin = (url: string | URL): string => `Basic ${btoa(`guest:${adminTokenAt(url) ?? 'guest'}`)}`;

/** Like `fetch`, but sends the admin token unless the request has credentials. */
export function adminFetch(url: string | URL, init: RequestInit = {}): Promise<Response> {
  return fetch(url, { ...init, headers: { ...adminHeaders(url), ...Object.fromEntries(new Headers(init.headers)) } });
}
