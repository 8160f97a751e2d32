import pg from 'pg';
import { connect, TrunklineError } from 'trunkline/publisher';

const pool = new pg.Pool({ connectionString: process.env.DATABASE_URL });
pool.on('error', (error) => console.error(error.message));

// Stores a key unless it exists, and returns its order, if any. One statement is one transaction.
async function store(account, execution, item) {
  await pool.query(
    `WITH added AS (
       INSERT INTO orders (account, execution, item) VALUES ($1, $2, $3) ON CONFLICT DO NOTHING RETURNING item
     ) UPDATE stock SET count = count - 1 WHERE item IN (SELECT item FROM added)`,
    [account, execution, item],
  );
  const find = 'SELECT id, item FROM orders WHERE account = $1 AND execution = $2 AND item IS NOT NULL';
  return (await pool.query(find, [account, execution])).rows[0];
}

const provider = await connect('tcp://127.0.0.1:7400');

provider.provideCall(1131, async ({ params, execution }) => {
  const order = await store(params.account, execution, params.item).catch((error) => {
    throw error.constraint === 'stock_count_check' ? new TrunklineError('REFUSED', 'sold out') : error;
  });
  if (!order || order.item !== params.item)
    throw new TrunklineError('REFUSED', 'the key was cancelled or has another order');
  return order;
});

// Returns the order of a key, or else cancels the key. A repetition changes nothing, so this can be a call.
provider.provideCall(1132, ({ params }) => store(params.account, params.execution, null));

await new Promise((resolve) => process.on('SIGTERM', resolve));
await provider.stop();
await pool.end();
