// Compiled and never run. `typed-handlers.test.ts` repeats the check with TypeScript 5.
import type { BodyOf, CodeOf, ParamsOf, ServiceTypes } from '@trunkline/proto/internal';
import { response, type TypedHandler, type TypedProvider } from '@trunkline/publisher';
import type { TypedClient } from '@trunkline/subscriber';

type Status = 'paid' | 'open';
interface Order {
  status: Status;
}
interface Services {
  1: { params: { kind: 'new' | 'old' }; body: Order };
  2: { body: { ok: true } | { ok: false; why: string } };
  3: { body: Status };
  4: { body: Order | undefined };
  5: { body: [Status, 1 | 2] };
  6: { params: { id: number } };
}

export function streams(provider: TypedProvider<Services>, declared: TypedHandler<unknown, Order>): void {
  provider.provide(1, declared);
  provider.provide(1, () => ({ status: 'paid' }));
  provider.provide(1, async () => ({ status: 'paid' }));
  provider.provide(1, ({ params }) => ({ status: params.kind === 'new' ? 'open' : 'paid' }));
  provider.provide(1, async (_) => ({ status: 'paid' }));
  provider.provide(1, () => Promise.resolve({ status: 'paid' }));
  provider.provide(1, () => response({ status: 'paid' }, { key: 'a' }));
  provider.provide(1, async (_) => response({ status: 'paid' }, { key: 'a' }));
  provider.provide(1, ({ respond }) => respond({ status: 'paid' }));
  provider.provide(1, function* () {
    yield { status: 'open' };
    yield response({ status: 'open' }, { key: 'a' });
    return { status: 'paid' };
  });
  provider.provide(1, async function* () {
    yield { status: 'open' };
    yield response({ status: 'paid' }, { key: 'a' });
  });
  provider.provide(2, async () => ({ ok: true }));
  provider.provide(3, () => 'paid');
  provider.provide(3, async ({ over }) => (over ? 'paid' : 'open'));
  provider.provide(3, async () => response('paid', {}));
  provider.provide(3, async function* () {
    yield 'open';
    yield 'paid';
  });
  provider.provide(5, async () => ['paid', 1]);
  provider.provide({ from: 10, to: 20 }, ({ code }) => ({ code }));
  // @ts-expect-error
  provider.provide(1, () => ({ status: 'piad' }));
  // @ts-expect-error
  provider.provide(1, async () => response({ status: 'piad' }, {}));
}

export function calls(provider: TypedProvider<Services>, orders: Map<string, Order>): void {
  provider.provideCall(1, () => ({ status: 'paid' }));
  provider.provideCall(1, async ({ params }) => ({ status: params.kind === 'new' ? 'open' : 'paid' }));
  provider.provideCall(1, async () => response({ status: 'paid' }, { tag: 'a' }));
  provider.provideCall(2, async () => ({ ok: true }));
  provider.provideCall(3, () => 'paid');
  provider.provideCall(3, async () => (orders.has('a') ? 'paid' : 'open'));
  provider.provideCall(4, async () => orders.get('a'));
  provider.provideCall(4, async () => {});
  provider.provideCall(5, () => ['paid', 1]);
  provider.provideCall(6, async ({ params }) => void params.id.toFixed());
  provider.provideCall({ from: 10, to: 20 }, ({ code }) => ({ code }));
  // @ts-expect-error
  provider.provideCall(1, () => ({ status: 'piad' }));
  // @ts-expect-error The body type does not allow a missing row.
  provider.provideCall(1, async () => orders.get('a'));
  // @ts-expect-error
  provider.provideCall(1, async function* () {});
}

export function tables(provider: TypedProvider<Services>, client: TypedClient<Services>): void {
  provider.provideTable(1, async (table) => {
    table.set('a', { status: 'paid' });
    await table.replace([{ id: 1, status: 'paid' }], ({ id }) => id);
    await table.replace([['a', { status: 'paid' }]]);
    await table.replace(new Map([['a', { status: 'paid' }]]));
    await table.replace(Promise.resolve([{ id: 1, status: 'paid' }]), ({ id }) => id);
    await table.replace(
      [1].map((id) => ({ id, status: 'paid' })),
      ({ id }) => id,
    );
    // @ts-expect-error
    table.set('a', { status: 'piad' });
  });
  client.table(1, { kind: 'new' }).get('a')?.status satisfies Status | undefined;
}

export function queues(provider: TypedProvider<Services>, client: TypedClient<Services>): void {
  void provider.publish(1, { status: 'paid' });
  void provider.publishMany(1, [{ body: { status: 'paid' } }]);
  void provider.publishMany(
    1,
    [1].map(() => ({ body: { status: 'paid' } })),
  );
  void client.request(1, { params: { kind: 'new' } });
  client.consume(1, { group: null }, (message) => message.json().status satisfies Status);
}

export function wrapper<Any extends ServiceTypes<Any>, Code extends CodeOf<Any>>(
  provider: TypedProvider<Any>,
  code: Code,
  handler: TypedHandler<ParamsOf<Any[Code]>, BodyOf<Any[Code]>>,
): void {
  provider.provide(code, handler);
  provider.provide<Code>(code, (subscription) => handler(subscription));
}

export function severalCodes(provider: TypedProvider<Services>, order: Order): void {
  for (const code of [1, 4] as const) provider.provide(code, ({ params }) => params ?? order);
}
