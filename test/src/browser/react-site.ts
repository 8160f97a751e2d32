import { once } from 'node:events';
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http';
import { type AddressInfo, connect } from 'node:net';
import type { TestContext } from 'node:test';
import { build } from 'esbuild';
import { filesUnder, read, root } from '../docs/repository.js';

/** The examples of the React guide. */
export const snippets = [...read('docs/react.md').matchAll(/^```tsx\n([\s\S]*?)^```/gm)].map(([, code]) => code!);

export const snippetWith = (text: string) => snippets.find((code) => code.includes(text))!;

/** The components of the Next.js example, each with its path in the application. */
export const nextFiles = filesUnder('examples/next', '.tsx').map(
  (path) => [path.slice('examples/next/'.length), read(path)] as const,
);

export type Middleware = (request: IncomingMessage, response: ServerResponse, next: () => void) => void;

/** Serves bundled pages at `/0`, `/1` and so on, and forwards WebSocket connections to `target.port`. */
export async function startSite(t: TestContext, pages: readonly string[], mode = 'development') {
  const define = { 'process.env.NODE_ENV': JSON.stringify(mode) };
  const options = { define, bundle: true, write: false, jsx: 'automatic', format: 'esm' } as const;
  const built = await Promise.all(
    pages.map((contents) => build({ ...options, stdin: { contents, loader: 'tsx', resolveDir: root } })),
  );
  const target = { port: 0, connections: 0, open: 0 };
  /** JSON routes of the application. One that returns nothing fails with status 500. */
  const routes = new Map<string, () => unknown>();
  const serve = async ({ url = '' }: IncomingMessage, response: ServerResponse) => {
    if (routes.has(url)) {
      const value = await routes.get(url)!();
      response.writeHead(value === undefined ? 500 : 200).end(JSON.stringify(value ?? {}));
      return;
    }
    const isScript = url.endsWith('.js');
    response.setHeader('content-type', isScript ? 'text/javascript' : 'text/html');
    const html = `<!doctype html><body><script type="module" src="${url}.js"></script>`;
    response.end(isScript ? built[Number.parseInt(url.slice(1), 10)]!.outputFiles[0]!.text : html);
  };
  /** Handlers that get each request first. */
  const middlewares: Middleware[] = [];
  const server = createServer((request, response) => {
    const remaining = [...middlewares];
    const next = () => void (remaining.shift() ?? serve)(request, response, next);
    next();
  });
  server.on('upgrade', ({ url, headers }, near) => {
    const far = connect(target.port, '127.0.0.1');
    target.connections++;
    target.open++;
    const lines = Object.entries(headers).map(([name, value]) => `${name}: ${value}\r\n`);
    far.write(`GET ${url} HTTP/1.1\r\n${lines.join('')}\r\n`);
    near.on('error', () => far.destroy()).pipe(far);
    far.on('error', () => near.destroy()).pipe(near);
    far.on('close', () => target.open--);
    t.after(() => near.destroy());
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  t.after(() => server.close().closeAllConnections());
  return { origin: `http://127.0.0.1:${(server.address() as AddressInfo).port}`, target, routes, middlewares };
}
