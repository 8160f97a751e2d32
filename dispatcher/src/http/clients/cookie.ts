import type { IncomingMessage } from 'node:http';
import { unescape as percentDecode } from 'node:querystring';
import type { HttpDefinition } from '../../options/tables/http.js';

/**
 * Returns the token in the cookie that `http.cookie` names, or an empty string. A browser attaches cookies whichever page
 * sends the request, so call this only for a path that reads, after the origin guard.
 */
export function cookieToken({ headers }: IncomingMessage, http: HttpDefinition | undefined): string {
  if (http?.cookie === undefined || headers.cookie === undefined) return '';
  // The guard also admits other ports of the listener's host names, which may belong to other applications.
  const origin = headers.origin?.toLowerCase();
  const isSameOrigin = origin === undefined || origin.replace(/^https?:\/\//, '') === headers.host?.toLowerCase();
  if (!isSameOrigin && !http.origins.some((listed) => listed.toLowerCase() === origin)) return '';
  const prefix = `${http.cookie}=`;
  // Of several cookies with the name, a browser sends the one with the longest path first.
  const pair = headers.cookie.split(/; */).find((each) => each.startsWith(prefix)) ?? '';
  return percentDecode(pair.slice(prefix.length).replace(/^"(.*)"$/, '$1'));
}
