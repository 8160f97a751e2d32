import { UNKNOWN_OPERATION } from '@trunkline/dispatcher/internal/words';
import { TrunklineError } from '@trunkline/proto';

/** Whether an admin request has failed because the dispatcher is too old for it. Takes the error or its `Failure`. */
export function isUnknownOperation(error: unknown): boolean {
  const refusal = error instanceof TrunklineError ? error : (error as Error | undefined)?.cause;
  return refusal instanceof TrunklineError && refusal.message.startsWith(UNKNOWN_OPERATION);
}
