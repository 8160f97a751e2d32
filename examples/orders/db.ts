// Stands for a database. Its rows are lost when the backend exits.
import { EventEmitter } from 'node:events';
import type { BodyOf } from 'trunkline/contract';
import type shop from './shop.ts';

export type Row = BodyOf<typeof shop.orders> & { user: string };

const rows: Row[] = [];
export const changes = new EventEmitter<{ order: [Row] }>().setMaxListeners(0);

export const ordersOf = async (user: string) => rows.filter((row) => row.user === user);

export async function place(user: string, item: string): Promise<Row> {
  const row: Row = { id: rows.length + 1, user, item, status: 'placed' };
  rows.push(row);
  changes.emit('order', row);
  return row;
}

export async function ship(id: number): Promise<Row> {
  const row = rows[id - 1];
  if (row === undefined) throw new Error(`order ${id} does not exist`);
  row.status = 'shipped';
  changes.emit('order', row);
  return row;
}
