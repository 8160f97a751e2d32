import { generateKeyPairSync, sign } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { cpuOf } from '../lib/machine.mjs';
import { ProcessGroup } from '../lib/process-group.mjs';
import { freePort, scratch, startServer } from '../lib/processes.mjs';
import { interleave } from '../lib/rounds.mjs';
import queueSystem from '../queue-systems/trunkline.mjs';

const emptyServer = fileURLToPath(new URL('../lib/empty-http-server.mjs', import.meta.url));
const CONNECTIONS = 64;
const WINDOW = { count: 3, warmMs: 3000, ms: 1500 };
const QUICK_WINDOW = { count: 3, warmMs: 1500, ms: 400 };
const readings = Array.from({ length: 20 }, (_, hour) => ({ hour, celsius: hour / 2 }));
const BODY = JSON.stringify({ city: 'Oslo', readings });
const [VALUES, ANSWERS] = [1, 2];
const params = { properties: { city: { type: 'string' } }, required: ['city'] };
const services = [
  { code: VALUES, name: 'weather', params, keep: 'last' },
  { code: ANSWERS, name: 'lookup', params, cache: '1h', deadline: '1h' },
];

/** Returns an `access` section in which a user sees only the values with its own tag, and a token of such a user. */
function secured() {
  const { publicKey, privateKey } = generateKeyPairSync('ed25519');
  const keysFile = join(scratch(), `${publicKey.export({ format: 'jwk' }).x}.pem`);
  writeFileSync(keysFile, publicKey.export({ type: 'spki', format: 'pem' }));
  const parts = [
    { alg: 'EdDSA' },
    { sub: 'north', role: 'viewer', aud: 'trunkline', exp: Math.floor(Date.now() / 1000) + 86_400 },
  ];
  const signed = parts.map((part) => Buffer.from(JSON.stringify(part)).toString('base64url')).join('.');
  const roles = { feed: { provide: 'all' }, viewer: { subscribe: 'all', filter: 'tag == claims.sub' } };
  return {
    access: {
      roles,
      anonymous: 'feed',
      jwt: { algorithms: ['EdDSA'], keysFile, audience: 'trunkline', roles: ['viewer'] },
    },
    token: `${signed}.${sign(null, Buffer.from(signed), privateKey).toString('base64url')}`,
  };
}

const startEmpty = (port) => startServer('node', process.execPath, [emptyServer, String(port), BODY], { port });

const starts = {
  node: startEmpty,
  async nginx(port, { startCache }) {
    const originPort = await freePort();
    const origin = await startEmpty(originPort);
    const cache = await startCache(port, `http://127.0.0.1:${originPort}`);
    return { ...cache, stop: () => Promise.all([cache.stop(), origin.stop()]) };
  },
  // Releases before 1.0 count every call as a new session.
  trunkline: (port, _, access) =>
    queueSystem.start({ services, access, http: `127.0.0.1:${port}`, limits: { sessionsPerSecond: 1_000_000 } }),
};

export async function openHttp(system, access) {
  const port = await freePort();
  const processes = new ProcessGroup(system, await starts[system.name](port, system, access));
  if (system.name === 'trunkline') {
    const provider = processes.worker('provider');
    await provider.call('provideFixed', { url: processes.url, live: VALUES, final: ANSWERS, text: BODY, tag: 'north' });
  }
  return { port, pid: processes.server.pid, caller: processes.worker('http-caller'), close: () => processes.close() };
}

export function requestText({ path, body }, token) {
  const lines = [`${body === undefined ? 'GET' : 'POST'} ${path} HTTP/1.1`, 'Host: 127.0.0.1'];
  if (token !== undefined) lines.push(`Authorization: Bearer ${token}`);
  if (body !== undefined) lines.push('Content-Type: application/json', `Content-Length: ${body.length}`);
  return `${lines.join('\r\n')}\r\n\r\n${body ?? ''}`;
}

/** Creates a scenario that measures the server's CPU time per HTTP call. The baseline is an empty Node.js server. */
function scenario({ name, title, peers = [], quick = [], isSecured = false, ...call }) {
  return {
    name,
    title,
    systems: ['trunkline', ...peers],
    quick,
    async run(bench) {
      const { count, warmMs, ms } = bench.quick ? QUICK_WINDOW : WINDOW;
      const { access, token } = isSecured ? secured() : {};
      const load = { request: requestText(call, token), connections: CONNECTIONS };
      const systems = [...bench.systems, { name: 'node', title: 'empty Node.js server' }];
      const windows = { ...bench, systems, rounds: bench.rounds * count };
      const results = await interleave(windows, (system) => openHttp(system, access), {
        async measure({ port, pid, caller }, window) {
          if (window === 0) await caller.call('repeat', { port, ...load, ms: warmMs });
          const { value: calls, seconds } = await cpuOf([pid], () => caller.call('repeat', { port, ...load, ms }));
          return { cpuUs: (seconds * 1e6) / calls, rate: (1000 * calls) / ms };
        },
      });
      return [{ name, title: `${title}, server CPU time`, unit: 'µs', value: 'cpuUs', better: 'less', results }];
    },
  };
}

export const VALUE = '/services/weather/value?params.city=Oslo';

export default [
  scenario({ name: 'http-value', title: 'GET value', path: VALUE, peers: ['nginx'], quick: ['trunkline', 'nginx'] }),
  scenario({ name: 'http-jwt', title: 'GET value with a JWT and a role filter', path: VALUE, isSecured: true }),
  scenario({
    name: 'http-request',
    title: 'POST request, cached',
    path: '/services/lookup/request',
    body: '{"city":"Oslo"}',
  }),
];
