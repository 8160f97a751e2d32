import { createServer } from 'node:http';
import { setTimeout as sleep } from 'node:timers/promises';
import { SignJWT } from 'jose';
import { connect as connectProvider, TrunklineError } from 'trunkline/contract/publisher';
import { connect } from 'trunkline/contract/subscriber';
import * as db from './db.ts';
import shop from './shop.ts';

const provider = await connectProvider('tcp://127.0.0.1:7400', { token: process.env.BACKEND_TOKEN });
const client = await connect(provider.connection!);

provider.provideTable(shop.orders, (table) => {
  const onOrder = (order: db.Row) => order.user === table.user && table.set(order.id, order);
  db.changes.on('order', onOrder);
  table.replace(db.ordersOf(table.user), (order) => order.id);
  return () => db.changes.off('order', onOrder);
});
provider.provide(shop.eta, async function* ({ user, params, signal }) {
  const orders = await db.ordersOf(user);
  if (!orders.some(({ id }) => id === params.id)) throw new TrunklineError('FORBIDDEN', 'not your order');
  for (;;) {
    yield { minutes: 60 - new Date().getSeconds() };
    await sleep(1000, undefined, { signal });
  }
});
provider.provideCall(shop.quote, ({ params }) => ({ cents: Math.round(params.kg * 100) }));
provider.provideCall(shop.place, async ({ user, params }) => {
  const { id } = await db.place(user, params.item);
  await provider.publish(shop.ship, { id }, { delayMs: 1000 });
  return { id };
});
const worker = client.consume(shop.ship, {}, async (job) => {
  const { user, item } = await db.ship(job.json().id);
  await provider.push(shop.inbox, `${item} has shipped`, { user });
});

// For development only: anyone can log in as anyone.
createServer(async (request, response) => {
  const claims = new SignJWT({ sub: request.url!.slice(1) }).setProtectedHeader({ alg: 'HS256' });
  const token = await claims.setExpirationTime('5m').sign(Buffer.from(process.env.JWT_SECRET!));
  response.writeHead(200, { 'access-control-allow-origin': 'http://127.0.0.1:5173' }).end(token);
}).listen(7481, '127.0.0.1');
process.on('SIGTERM', () => worker.stop().then(() => provider.stop().then(() => process.exit())));
