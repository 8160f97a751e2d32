import { OFFSET } from '@trunkline/proto/internal';
import { StreamMember } from '../../../dispatcher/dist/streams/delivery/member.js';

type Call = (...args: unknown[]) => unknown;

/**
 * Replaces a method on a prototype, even a private method. `replace` receives the original method. Returns a function
 * that restores the original.
 */
export function patch<T extends object>(
  type: { prototype: T },
  name: string,
  replace: (self: T, original: Call, args: readonly unknown[]) => unknown,
): () => void {
  const { prototype } = type;
  const method = Reflect.get(prototype, name) as Call | undefined;
  if (typeof method !== 'function') throw new Error(`cannot patch ${name}: no such method`);
  Reflect.set(prototype, name, function (this: T, ...args: unknown[]) {
    return replace(this, (...more) => method.apply(this, more), args);
  });
  return () => {
    Reflect.set(prototype, name, method);
  };
}

/** Makes streams withhold one type of control message from their subscribers, or only those that `select` chooses. */
export function dropMessages(type: number, select: (message: Uint8Array) => boolean = () => true): () => void {
  const restores = ['sendControl', 'sendStatus'].map((name) =>
    patch(StreamMember, name, (_self, original, args) => {
      const message = args[0] as Uint8Array;
      return message[OFFSET.type] === type && select(message) ? undefined : original(...args);
    }),
  );
  return () => {
    for (const restore of restores) restore();
  };
}
