// The entry for bundlers and pages: it exports what `index.ts` does, and reaches no module of Node.
export { DataMessage, type ErrorCode } from '@trunkline/proto';
export {
  type ConnectCurve,
  type ConnectOptions,
  type ConnectTarget,
  collectGarbageEarly,
} from '@trunkline/proto/browser';
export * from './core.js';

import { TrunklineError } from '@trunkline/proto';
import { type ConnectOptions, type ConnectTarget, consoleLog, openConnection } from '@trunkline/proto/browser';
import { type OfferOptions, openedProvider } from './opened.js';
import type { Provider } from './provider.js';

export { TrunklineError };

/** As `connect` of programs, by the WebSocket of the browser: `wss://trunkline.example.com`. */
export async function connect(target: ConnectTarget, options: ConnectOptions & OfferOptions = {}): Promise<Provider> {
  return openedProvider<ConnectOptions>(openConnection, target, options, options.log ?? consoleLog);
}

/** There for programs that run in both worlds. @throws TrunklineError OPTION_INVALID: a page cannot listen */
export async function bind(address: string): Promise<Provider> {
  throw new TrunklineError('OPTION_INVALID', `a page cannot listen at "${address}": it dials by connect`);
}
