import type { IncomingMessage } from 'node:http';

/**
 * Whether the If-None-Match header of a request lists a tag. A compressing proxy changes the tag: nginx adds `W/`, and
 * Apache a suffix such as `-gzip` or `-br`. All tags have the same length, so none is another one with a suffix.
 */
export function isNotModified({ headers }: IncomingMessage, etag: string): boolean {
  const listed = headers['if-none-match'];
  if (listed === undefined) return false;
  return listed.includes(etag) || listed.includes(`${etag.slice(0, -1)}-`) || listed.trim() === '*';
}
