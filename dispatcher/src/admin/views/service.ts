import { writeJson } from '@trunkline/proto';
import { deadLetterQueues } from '../dead-letter-queues.js';
import { invalid } from '../input.js';
import type { View } from '../operation.js';

/** What a client needs to know to use a service code. */
export type ServiceDescription =
  | {
      readonly kind: 'live';
      readonly name: string;
      readonly from: number;
      readonly to: number;
      readonly params?: object | undefined;
    }
  | { readonly kind: 'queue'; readonly name: string; readonly holdsDeadLetters: boolean };

export const service: View = {
  right: 'view',
  at: 'queue',
  summary: 'The kind and name of a service code, and the params schema of a live service.',
  inputs: { code: { description: 'Service code.', type: 'integer', minimum: 1, maximum: 0xffff_ffff, required: true } },
  async show(dispatcher, fields) {
    const code = fields.code as number;
    const entry = dispatcher.queues.entry(code);
    if (entry !== undefined) {
      const holdsDeadLetters = deadLetterQueues(dispatcher).has(entry);
      return writeJson({ kind: 'queue', name: entry.declaration.name, holdsDeadLetters })!;
    }
    const { name, from, to, params } =
      dispatcher.registry.service(code)?.definition ?? invalid(`no service has the code ${code}`);
    return writeJson({ kind: 'live', name, from, to, params })!;
  },
};
