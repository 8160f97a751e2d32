/* Reads the object of a dialog again. Each function rejects unless that is still the object which the page has shown. */
import { act } from './dispatcher.js';
import type { GridAnswer } from './grid.js';
import type { ConnectionRow, GroupRow, QueueRow, SessionRow } from './rows.js';

async function readRow<Row>(show: string, where: string, node?: string): Promise<Row | undefined> {
  return (await act<GridAnswer<Row>>({ show, where, node, limit: 1 })).items[0];
}

function gone(message: string): never {
  throw new Error(message);
}

export async function readQueue({ code, name, instance, node }: QueueRow): Promise<QueueRow> {
  return (
    (await readRow<QueueRow>('queues', `code == ${code} && instance == ${instance}`, node)) ??
    gone(`The queue ${name} has been deleted, or its dispatcher has restarted. Close this dialog and check the page.`)
  );
}

export async function readGroup(queue: QueueRow, { name, instance }: GroupRow): Promise<GroupRow> {
  const { groups } = await readQueue(queue);
  return groups.find((group) => group.instance === instance) ?? gone(`The group ${name} has been deleted.`);
}

export type SessionName = Pick<SessionRow, 'id' | 'instance'> & { readonly node?: string | undefined };

export async function readSession({ id, instance, node }: SessionName): Promise<SessionRow> {
  return (await readRow<SessionRow>('sessions', `instance == ${instance}`, node)) ?? gone(`Session ${id} has ended.`);
}

export async function readConnection({ id, instance }: ConnectionRow): Promise<ConnectionRow> {
  const where = `id == ${id} && instance == ${instance}`;
  return (await readRow<ConnectionRow>('connections', where)) ?? gone(`Connection ${id} is closed.`);
}
