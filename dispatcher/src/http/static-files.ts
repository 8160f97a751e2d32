import { createHash } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { gzip } from 'node:zlib';

/** A static file served by the HTTP listener. */
export interface StaticFile {
  /** Path within the `web` folder that the build creates next to the compiled dispatcher. */
  readonly name: string;
  readonly type: string;
  /** Whether pages of any origin may load the file. Such a file contains no information about this dispatcher. */
  readonly shared: boolean;
}

/** Content Security Policy for HTML pages: only same-origin resources, and no HTML created from strings. */
export const PAGE_POLICY = [
  "default-src 'none'",
  "script-src 'self'",
  "style-src 'self'",
  "img-src 'self'",
  "connect-src 'self'",
  "base-uri 'none'",
  "form-action 'none'",
  "frame-ancestors 'none'",
  "require-trusted-types-for 'script'",
  "trusted-types 'none'",
].join('; ');

/** Static files by URL path. No other file on disk can be requested. */
export const staticFiles: Readonly<Record<string, StaticFile>> = {
  '/trunkline.js': { name: 'trunkline.js', type: 'text/javascript; charset=utf-8', shared: true },
  '/trunkline.d.ts': { name: 'trunkline.d.ts', type: 'text/plain; charset=utf-8', shared: true },
  '/console/': { name: 'console/index.html', type: 'text/html; charset=utf-8', shared: false },
  '/console/main.js': { name: 'console/main.js', type: 'text/javascript; charset=utf-8', shared: false },
  '/console/uplot.js': { name: 'console/uplot.js', type: 'text/javascript; charset=utf-8', shared: false },
  '/console/style.css': { name: 'console/style.css', type: 'text/css; charset=utf-8', shared: false },
  '/console/icon.svg': { name: 'console/icon.svg', type: 'image/svg+xml', shared: false },
  '/example/': { name: 'example/index.html', type: 'text/html; charset=utf-8', shared: false },
  '/example/page.css': { name: 'example/page.css', type: 'text/css; charset=utf-8', shared: false },
  '/example/page.js': { name: 'example/page.js', type: 'text/javascript; charset=utf-8', shared: false },
};

/** The console page that browsers get at the root path. Its links are relative to the root instead of `/console/`. */
export const CONSOLE: StaticFile = { ...staticFiles['/console/']!, name: 'console/root.html' };

/** A file's content, its gzipped content and its ETag. */
interface StaticContent {
  readonly plain: Buffer;
  readonly gzip: Buffer;
  readonly tag: string;
}

const folder = new URL('../web/', import.meta.url);
const loaded = new Map<string, Promise<StaticContent | undefined>>();
const compress = promisify<Buffer, Buffer>(gzip);

/** Loads a file once and caches the content. Resolves to undefined if the file was not built. */
export function contentOf({ name }: StaticFile): Promise<StaticContent | undefined> {
  let content = loaded.get(name);
  if (content === undefined) {
    content = load(name).catch(() => {
      // Retry on the next request, because the failure may be temporary, such as a lack of file descriptors.
      loaded.delete(name);
      return undefined;
    });
    loaded.set(name, content);
  }
  return content;
}

async function load(name: string): Promise<StaticContent> {
  const plain = await readFile(fileURLToPath(new URL(name, folder)));
  const hash = createHash('sha256').update(plain).digest('base64url').slice(0, 22);
  return { plain, gzip: await compress(plain), tag: `"${hash}"` };
}
