import { once } from 'node:events';
import { createServer, type RequestListener } from 'node:http';
import type { Server } from 'node:net';
import type { TestContext } from 'node:test';
import { WebSocketServer } from 'ws';
import { freePort } from '../support/process-system.js';
import { read } from './repository.js';

export const OUTAGES = ['refuses connections', 'answers with an error'] as const;
export type Outage = (typeof OUTAGES)[number];

/** Puts a server on a loopback port, behind an outage. The server must answer with errors while `isFailing` is set. */
export async function withOutage(t: TestContext, server: Server, outage: Outage | undefined) {
  const port = await freePort();
  const listen = () => once(server.listen(port, '127.0.0.1'), 'listening');
  if (outage !== 'refuses connections') await listen();
  t.after(() => void server.close());
  const system = {
    port,
    url: `http://127.0.0.1:${port}`,
    isFailing: outage !== undefined,
    async recover() {
      system.isFailing = false;
      if (!server.listening) await listen();
    },
  };
  return system;
}

export const answer500: RequestListener = (_, response) =>
  response.writeHead(500, { 'content-type': 'application/json' }).end('{"error":"internal"}');

/** An HTTP server that begins with an outage. Afterwards, it sends `message` to each WebSocket. */
export async function failingApi(t: TestContext, outage: Outage, answer: RequestListener, message = {}) {
  const server = createServer((request, response) => (api.isFailing ? answer500 : answer)(request, response));
  const feeds = new WebSocketServer({ server, verifyClient: (_, done) => done(!api.isFailing, 500) });
  feeds.on('connection', (socket) => {
    const send = () => socket.send(JSON.stringify(message));
    socket.on('error', () => {}).on('message', send);
    send();
  });
  const api: Awaited<ReturnType<typeof withOutage>> = await withOutage(t, server, outage);
  t.after(() => {
    for (const socket of feeds.clients) socket.terminate();
    server.closeAllConnections();
  });
  return api;
}

export const codeBlocks = (page: string) => [...read(page).matchAll(/^```\w+\n(.*?)^```/gms)].map(([, code]) => code!);

/** Returns the code block that contains a text, with the host of each URL replaced by a loopback port. */
export const exampleAt = (port: number, page: string, text: string): string =>
  codeBlocks(page)
    .find((code) => code.includes(text))!
    .replaceAll(/\b(http|ws)s?:\/\/[\w.:-]+/g, `$1://127.0.0.1:${port}`);

/** Runs a fragment of the manual. `scope` stands for its imports and for the names that the text introduces. */
export const runExample = (code: string, scope: object): Promise<void> =>
  new Function(...Object.keys(scope), `return (async () => {${code.replaceAll(/^import .*/gm, '')}})()`)(
    ...Object.values(scope),
  );

/** What servers that do not speak HTTP send in place of status 500. */
export const ERROR_REPLIES = {
  psql: Buffer.from('E\0\0\0\x1aSFATAL\0CXX000\0Merror\0\0'),
  mosquitto: Buffer.from([0x20, 2, 0, 3]),
  redis: Buffer.from('-ERR internal\r\n'),
};

/** Speeds up the sources of a configuration, because a failed poll is repeated only after its interval and within its budget. */
export const pollingOften = (json: string): string =>
  json.replaceAll(/"every": ?"\w+"/g, '"every":"3s"').replaceAll(/"budget": ?"[\w/]+"/g, '"budget":"20/1s"');
