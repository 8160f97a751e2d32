// The pages of `queries.mjs`. Each has a WebSocket, shows its team's tickets, and edits them.
import { setTimeout as pause } from 'node:timers/promises';
import { createTRPCClient, createWSClient, wsLink } from '@trpc/client';
import { connect } from '@trunkline/contract/subscriber';
import { SignJWT } from 'jose';
import { deskContract, JWT_SECRET, TICKETS_PER_TEAM, VIEWERS_PER_TEAM } from '../lib/desk.mjs';

const OPENING_AT_ONCE = 50;

let viewers = [];
let teamCount = 0;
let writes = 0;

async function trunklineViewer({ url }, index, team, desk) {
  const jwt = new SignJWT({ sub: `user${index}` }).setProtectedHeader({ alg: 'HS256' }).setExpirationTime('1h');
  const client = await connect(url, { token: await jwt.sign(Buffer.from(JWT_SECRET)), onWaiting() {} });
  const rows = client.table(desk.tickets, { team });
  await rows.ready();
  return {
    versionOf: (id) => rows.get(String(id)).version,
    edit: async (id) => (await client.command(desk.edit, { params: { id, team } })).json(),
    async reconnect() {
      const lost = new Promise((resolve) => rows.on('status', resolve));
      client.plain.connection.session.lost('the benchmark has dropped the connection');
      await lost;
      await rows.ready();
    },
  };
}

async function trpcViewer({ url }, _index, team) {
  const client = createTRPCClient({ links: [wsLink({ client: createWSClient({ url }) })] });
  let rows;
  await new Promise((resolve, onError) => {
    const onData = (data) => {
      rows = data;
      resolve();
    };
    client.tickets.subscribe({ team }, { onData, onError });
  });
  return {
    versionOf: (id) => rows.find((row) => row.id === id).version,
    edit: (id) => client.edit.mutate({ id, team }),
  };
}

export async function open(options) {
  const { isTrpc, teams, isAuthorized } = options;
  const desk = deskContract(isAuthorized);
  const openViewer = (index) => (isTrpc ? trpcViewer : trunklineViewer)(options, index, index % teams, desk);
  const all = Array.from({ length: teams * VIEWERS_PER_TEAM }, (_, index) => index);
  teamCount = teams;
  viewers = [];
  for (let first = 0; first < all.length; first += OPENING_AT_ONCE)
    viewers.push(...(await Promise.all(all.slice(first, first + OPENING_AT_ONCE).map(openViewer))));
}

/** Sends commands at a fixed rate, and resolves when every viewer shows the last one of its team. */
export async function write({ count, perSecond }) {
  const began = performance.now();
  const latest = new Map();
  const commands = [];
  let early = 0;
  for (let sent = 0; sent < count; sent++) {
    const wait = began + (1000 * sent) / perSecond - performance.now();
    if (wait > 0) await pause(wait);
    const id = writes++ % (teamCount * TICKETS_PER_TEAM);
    const viewer = viewers[id % viewers.length];
    const sentAt = performance.now();
    commands.push(
      viewer.edit(id).then((version) => {
        if (viewer.versionOf(id) < version) early++;
        latest.set(id % teamCount, { id, version });
        return performance.now() - sentAt;
      }),
    );
  }
  const times = await Promise.all(commands);
  const isBehind = (viewer, index) => {
    const last = latest.get(index % teamCount);
    return last !== undefined && viewer.versionOf(last.id) < last.version;
  };
  while (viewers.some(isBehind)) await pause(10);
  return { early, times };
}

export const reconnect = async () => void (await Promise.all(viewers.map((viewer) => viewer.reconnect())));
