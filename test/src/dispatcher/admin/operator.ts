import type { Caller } from '../../../../dispatcher/dist/admin/caller.js';
import type { MemoryDispatcher, RawPeer } from '../../support/memory-dispatcher.js';

/** A row of any admin list, with types for the fields that the tests read. */
export interface Row {
  readonly [name: string]: unknown;
  readonly params: string;
  readonly since: number;
  readonly lost: number;
}
export interface Answer {
  readonly items: Row[];
  readonly total: number;
  readonly next?: string;
}

const caller: Caller = { via: 'session', name: 'operator' };

/** Sends a request directly to the admin API and parses the response. */
export async function ask<T = Answer>(
  { dispatcher }: Pick<MemoryDispatcher, 'dispatcher'>,
  params: object,
): Promise<T> {
  return JSON.parse(await dispatcher.admin.ask(caller, params)) as T;
}

/** Makes a provider accept all pending requests. */
export async function acceptAll(made: MemoryDispatcher, provider: RawPeer): Promise<void> {
  for (;;) {
    await made.settle();
    const requests = provider.take('REQUEST');
    if (requests.length === 0) return;
    for (const request of requests) provider.answer(request);
  }
}
