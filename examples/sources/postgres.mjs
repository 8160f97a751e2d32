// Provides service 5002 from PostgreSQL: the rows of one customer in the table `orders`, whenever they change.
// Run `npm install pg`, then `DATABASE_URL=postgres://… node postgres.mjs`.
//
// `NOTIFY orders` is only a hint to query at once. Notifications are lost while the listener is disconnected, and never
// arrive through a pooler in transaction mode, so every stream also queries at a fixed interval.
import { setTimeout as sleep } from 'node:timers/promises';
import pg from 'pg';
import { connect } from 'trunkline/publisher';

const POLL_MS = Number(process.env.POLL_MS ?? 10_000);
const options = { connectionString: process.env.DATABASE_URL, connectionTimeoutMillis: 5000, query_timeout: 5000 };
const pool = new pg.Pool({ ...options, max: 4 }).on('error', () => {});
/** For each stream, the function that makes it query again. */
const wakers = new Set();

function wakeAll() {
  for (const wake of wakers) wake();
}

async function listen() {
  for (; ; await sleep(1000)) {
    const client = new pg.Client(options).on('error', () => {}).on('notification', wakeAll);
    try {
      await client.connect();
      await client.query('LISTEN orders');
      wakeAll();
      // A listener that only waits never notices that its connection is dead.
      for (; ; await sleep(1000)) await client.query('SELECT 1');
    } catch {
      client.end().catch(() => {});
    }
  }
}

async function follow(stream) {
  let wake;
  const waker = () => wake();
  const timer = setInterval(waker, POLL_MS);
  wakers.add(waker);
  stream.signal.addEventListener('abort', waker);
  for (let sent; !stream.over;) {
    // Arm the wake-up before the query, so that a change during the query is not missed.
    const woken = new Promise((resolve) => {
      wake = resolve;
    });
    try {
      const query = 'SELECT id, status FROM orders WHERE customer = $1 ORDER BY id';
      const body = JSON.stringify((await pool.query(query, [stream.params.customer])).rows);
      while (body !== sent && !stream.respond(body, { json: true })) await stream.drained();
      sent = body;
      stream.live();
    } catch (error) {
      stream.stale(`the query failed (${error.code ?? 'no connection'})`);
    }
    await woken;
  }
  clearInterval(timer);
  wakers.delete(waker);
}

void listen();
const provider = await connect(process.env.TRUNKLINE_DISPATCHER ?? 'tcp://127.0.0.1:7400');
// The handler runs as long as the stream, so the request is accepted only with the outcome of the first query.
provider.provide(5002, follow);
