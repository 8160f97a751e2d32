import { connection } from 'next/server';
import { Suspense } from 'react';
import { connect } from 'trunkline/subscriber';
import { Prices } from './prices';

export default function Page() {
  return (
    <Suspense fallback={<p>Loading</p>}>
      <CurrentPrices />
    </Suspense>
  );
}

async function CurrentPrices() {
  await connection();
  const client = await connect('ws://127.0.0.1:7480', { timeoutMs: 5000 });
  try {
    const prices = client.table<{ price: number }>(1100, { symbols: ['ACME', 'INIT'] });
    await prices.ready(AbortSignal.timeout(5000));
    return <Prices initialData={[...prices]} />;
  } finally {
    await client.close();
  }
}
