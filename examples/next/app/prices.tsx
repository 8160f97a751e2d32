'use client';
import { useTable } from 'trunkline/react';

export function Prices({ initialData }: { initialData: [string, { price: number }][] }) {
  const { rows, status } = useTable<{ price: number }>(1100, { symbols: ['ACME', 'INIT'] }, { initialData });
  const sorted = [...rows].sort(([a], [b]) => a.localeCompare(b));
  return (
    <ul className={status}>
      {sorted.map(([key, { price }]) => (
        <li key={key}>
          {key}: {price}
        </li>
      ))}
    </ul>
  );
}
