import { useCommand, useTable } from 'trunkline/contract/react';
import contract from '../contract.ts';
import { Form } from './form.tsx';
import { Status } from './status.tsx';

export function Orders({ team }: { team: number }) {
  const orders = useTable(contract.orders, { team });
  const place = useCommand(contract.place);
  const newestFirst = [...orders.rows.values()].sort((a, b) => b.id - a.id);
  return (
    <section id="orders">
      <h2>Latest orders</h2>
      <Form
        id={`place ${team}`}
        label="Item"
        button="Order"
        command={place}
        send={(item) => place.run({ team, item })}
      />
      <Status of={orders} />
      <ul className={orders.status}>
        {newestFirst.map(({ id, item, user, status }) => (
          <li key={id}>
            <b>{item}</b>
            <span className="hint">{user}</span>
            <span className={status}>{status}</span>
          </li>
        ))}
      </ul>
      {orders.status === 'live' && orders.rows.size === 0 && <p className="hint">This team has no orders yet.</p>}
    </section>
  );
}
