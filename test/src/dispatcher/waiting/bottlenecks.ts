import { createServer, request } from 'node:http';
import { Duplex } from 'node:stream';
import type { Dispatcher } from '@trunkline/dispatcher';
import { HttpClients } from '../../../../dispatcher/dist/http/clients/index.js';
import { routeOf } from '../../../../dispatcher/dist/http/clients/routes.js';
import { httpLimits } from '../../../../dispatcher/dist/http/index.js';
import { MemoryCluster } from '../../support/memory-cluster.js';
import { MemoryDispatcher } from '../../support/memory-dispatcher.js';
import { MemoryLink, type MemoryNetwork, type MemoryRuntime } from '../../support/memory-link.js';
import { MemorySystem } from '../../support/memory-system.js';
import type { SimulatedDisk } from '../../support/simulated-store.js';
import { pause } from './load.js';

/** Size of a message in bytes, and the number of them that a slow disk or link carries per second. */
export const SIZE = 250_000;
export const CAPACITY = 4;

export const numbered = (number: number): string => String(number).padEnd(SIZE);

/** Returns a function that resolves once the given bytes have passed, after all earlier ones. */
function bottleneck(runtime: MemoryRuntime): (bytes: number) => Promise<void> {
  let last = Promise.resolve();
  let freeAt = 0;
  return (bytes) => {
    freeAt = Math.max(freeAt, runtime.time) + (bytes * 1000) / (SIZE * CAPACITY);
    const passed = pause(runtime, freeAt - runtime.time);
    last = last.then(() => passed);
    return last;
  };
}

export function slowDisk({ disk, runtime }: { disk: SimulatedDisk; runtime: MemoryRuntime }): void {
  const [pass, commit] = [bottleneck(runtime), disk.commit.bind(disk)];
  disk.commit = async (store, changes) => {
    await pass(changes.append.reduce((sum, { bytes }) => sum + bytes.length, 0));
    return commit(store, changes);
  };
}

/** Makes all connections to an address share one bandwidth in each direction. They take turns, batch by batch. */
export function slowLinks(runtime: MemoryRuntime, network: MemoryNetwork, address: string): void {
  const [up, down] = [bottleneck(runtime), bottleneck(runtime)];
  const limitEnd = (end: MemoryLink, pass: typeof up) => {
    let last = Promise.resolve();
    end.send = (batch) => {
      const copy = batch.slice();
      last = last.then(async () => {
        // Small batches, such as handshakes, do not wait for the data of other connections.
        if (copy.length > 1500) await pass(copy.length);
        MemoryLink.prototype.send.call(end, copy);
      });
    };
  };
  const limit = (link: MemoryLink) => {
    limitEnd(link, up);
    limitEnd(link.peer!, down);
    return link;
  };
  network.links(address).forEach(limit);
  const dial = network.dial.bind(network);
  network.dial = (to, events) => (to === address ? limit(dial(to, events) as MemoryLink) : dial(to, events));
}

export async function startCluster(
  services: object[],
  more: object = {},
  maxLinkDelay = MemoryCluster.maxLinkDelay,
): Promise<MemorySystem> {
  const { topology } = MemoryDispatcher;
  const usualDelay = MemoryCluster.maxLinkDelay;
  MemoryCluster.maxLinkDelay = maxLinkDelay;
  MemoryDispatcher.topology = MemoryCluster;
  try {
    return await MemorySystem.start(services, more);
  } finally {
    MemoryDispatcher.topology = topology;
    MemoryCluster.maxLinkDelay = usualDelay;
    MemoryCluster.created.length = 0;
  }
}

function socketPair(): [Duplex, Duplex] {
  const end = (other: 0 | 1): Duplex =>
    new Duplex({
      read() {},
      write(chunk, _, done) {
        pair[other].push(chunk);
        done();
      },
      destroy(_, done) {
        pair[other].push(null);
        done(null);
      },
    });
  const pair: [Duplex, Duplex] = [end(1), end(0)];
  return pair;
}

export type Poster = (path: string, body: string, signal?: AbortSignal) => Promise<string>;

/** Serves plain HTTP without sockets, which would not follow the virtual clock. A post rejects unless its status is 2xx. */
export function poster(dispatcher: Dispatcher): Poster {
  const clients = new HttpClients(dispatcher, httpLimits, {
    admit: () => '127.0.0.1',
    becomeSession() {},
    becomeStream() {},
    fail(_, error) {
      throw error;
    },
  });
  const server = createServer((incoming, response) => {
    const url = new URL(incoming.url!, 'http://localhost');
    clients.answer(routeOf(url.pathname, url)!, incoming, response);
  });
  return (path, body, signal) =>
    new Promise((resolve, reject) => {
      const [near, far] = socketPair();
      server.emit('connection', far);
      const headers = { 'content-type': 'application/octet-stream' };
      const asked = request({ method: 'POST', path, headers, createConnection: () => near }, (response) => {
        let text = '';
        response.on('data', (part) => {
          text += part;
        });
        response.on('end', () => (response.statusCode! < 300 ? resolve(text) : reject(new Error(text))));
      });
      signal?.addEventListener('abort', () => asked.destroy());
      asked.on('error', reject).end(body);
    });
}
