// Reads and closes the generator, stream or other async iterable that a handler returns.
import { isPage } from '@trunkline/proto/internal';

export interface Values {
  readonly iterator: Pick<AsyncIterator<unknown> | Iterator<unknown>, 'next'>;
  /** Whether the values come from a Node.js or web stream, which can be closed during a pending read. */
  readonly isStream: boolean;
  close(): Promise<unknown>;
}

interface NodeStream {
  destroy(): unknown;
}

interface WebStream {
  getReader(): { read(): Promise<IteratorResult<unknown>>; cancel(): Promise<void> };
}

const hasMethod = (value: object, name: string): boolean => typeof Reflect.get(value, name) === 'function';

/** Returns undefined for a body, which may be an array or an API client's page. */
export function valuesOf(value: unknown): Values | undefined {
  if (typeof value !== 'object' || value === null) return undefined;
  if (!(Symbol.asyncIterator in value))
    return Symbol.iterator in value && 'next' in value ? ofIterator(value as unknown as Iterator<unknown>) : undefined;
  if (isPage(value)) return undefined;
  // The `return` of a stream's iterator would wait for the pending read, which a quiet stream never completes.
  if (hasMethod(value, 'getReader')) {
    const reader = (value as unknown as WebStream).getReader();
    return { iterator: { next: () => reader.read() }, isStream: true, close: () => reader.cancel().catch(() => {}) };
  }
  const values = ofIterator((value as AsyncIterable<unknown>)[Symbol.asyncIterator]());
  if (!hasMethod(value, 'pipe') || !hasMethod(value, 'destroy')) return values;
  const close = () => {
    (value as unknown as NodeStream).destroy();
    return values.close();
  };
  return { iterator: values.iterator, isStream: true, close };
}

function ofIterator(iterator: AsyncIterator<unknown> | Iterator<unknown>): Values {
  const close = async () => {
    // A synchronous generator that ends its own subscription cannot be closed before it yields.
    await undefined;
    await iterator.return?.();
  };
  return { iterator, isStream: false, close };
}
