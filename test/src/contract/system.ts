import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import type { Contract } from '@trunkline/contract';
import { describeContract } from '@trunkline/contract/internal/file';
import type { TrunklineError } from '@trunkline/proto';
import { ContractClient } from '../../../contract/dist/client.js';
import { ContractProvider } from '../../../contract/dist/provider.js';
import { temporaryFolder } from '../support/cli-daemon.js';
import { settled } from '../support/memory-queue-system.js';
import { MemorySystem } from '../support/memory-system.js';

/** Starts an in-memory dispatcher that includes the contract's file, with one provider and one client. */
export async function startWith(t: TestContext, contract: Contract, services: object[] = []) {
  const file = join(temporaryFolder(t), 'contract.json');
  writeFileSync(file, JSON.stringify(describeContract(contract)));
  const system = await MemorySystem.start(services, { dataDirectory: '/data', contracts: [file] });
  const provider = new ContractProvider(system.provider());
  const client = new ContractClient(system.client());
  /** What the provider would log. */
  const errors: TrunklineError[] = [];
  provider.on('error', (error) => errors.push(error));
  await system.settle();
  return { system, provider, client, errors, done: <T>(promise: Promise<T>) => settled(system, promise) };
}
