import { type ConnectOptions, type ConnectTarget, type Lenient, connect as open } from '@trunkline/subscriber';
import { ContractClient } from './client.js';

export { isOutcomeUnknown, PermanentError, TrunklineError } from '@trunkline/subscriber';
export type { ContractMessage, ContractSubscription } from './caller.js';
export type { ContractClient, ContractJob } from './client.js';
export { ValidationError, type ValidationIssue } from './validation.js';

/** Like `connect` of `trunkline/subscriber`, but the client takes the definitions of a contract in place of codes. */
export async function connect(target: ConnectTarget, options?: Lenient<ConnectOptions>): Promise<ContractClient> {
  return new ContractClient(await open(target, options));
}
