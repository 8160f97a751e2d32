import { useState } from 'react';
import { createRoot } from 'react-dom/client';
import { TrunklineProvider, useCall, useClient, useEvents, useTable, useValue } from 'trunkline/contract/react';
import shop from './shop.ts';

function Eta({ id }: { id: number }) {
  const { value, status, error } = useValue(shop.eta, { id });
  return <span className={status}>{error?.message ?? (value && `, due in ${value.minutes} min`)}</span>;
}

function Shop() {
  const client = useClient();
  const [kg, setKg] = useState(2);
  const [notice, setNotice] = useState('');
  const quote = useCall(shop.quote, { kg });
  const orders = useTable(shop.orders);
  useEvents(shop.inbox, undefined, setNotice, { start: 'live' });
  const place = () => client?.command(shop.place, { params: { item: 'boots' } }).catch((e) => setNotice(e.message));
  return (
    <main className={orders.status}>
      <input aria-label="Weight in kg" type="number" value={kg} onChange={(event) => setKg(+event.target.value)} />
      <output>{quote.error?.message ?? (quote.value && `${quote.value.cents} cents`)}</output>
      <input type="button" value="Order" onClick={place} />
      <p role="status">{orders.error?.message ?? notice}</p>
      {[...orders.rows.values()].map(({ id, item, status }) => (
        <p key={id}>
          {`Order ${id}: ${item}, ${status}`}
          <Eta id={id} />
        </p>
      ))}
    </main>
  );
}

const token = async () => (await fetch(`http://127.0.0.1:7481/${location.search.slice(1) || 'ada'}`)).text();
createRoot(document.body.appendChild(document.createElement('div'))).render(
  <TrunklineProvider address="ws://127.0.0.1:7480/trunkline" token={token}>
    <Shop />
  </TrunklineProvider>,
);
