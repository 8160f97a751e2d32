import * as plain from '@trunkline/publisher';
import { ContractProvider } from './provider.js';

export { TrunklineError } from '@trunkline/publisher';
export type { ContractCall, ContractCommand, ContractStream, ContractTable } from './handler-types.js';
export type { ContractProvider } from './provider.js';
export { ValidationError } from './validation.js';

/** Like `connect` of `trunkline/publisher`, but the provider takes the definitions of a contract in place of codes. */
export async function connect(
  target: plain.ConnectTarget,
  options: plain.Lenient<plain.ConnectOptions & plain.OfferOptions> = {},
): Promise<ContractProvider> {
  return new ContractProvider(await plain.connect(target, options));
}

/** Like `bind` of `trunkline/publisher`, for a provider to which dispatchers connect. */
export async function bind(address: string, options: plain.Lenient<plain.BindOptions> = {}): Promise<ContractProvider> {
  return new ContractProvider(await plain.bind(address, options));
}
