import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { call, defineContract } from '@trunkline/contract';
import { describeContract } from '@trunkline/contract/internal/file';
import * as z from 'zod';
import { scratch } from './processes.mjs';

const Order = z.object({
  id: z.int(),
  item: z.string().min(1),
  status: z.enum(['placed', 'shipped']),
  placedAt: z.iso.datetime(),
  cents: z.int().positive(),
});

export const echoContract = (code) => defineContract({ echo: call(code, { params: Order, body: Order }) });

/** Writes the contract's file, and returns its path. */
export function contractFile(code) {
  const file = join(scratch(), 'echo.contract.json');
  writeFileSync(file, JSON.stringify(describeContract(echoContract(code))));
  return file;
}
