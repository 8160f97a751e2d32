import { TrunklineError } from '@trunkline/proto';
import { invalid } from '../input.js';
import type { Action } from '../operation.js';

export const resumeSource: Action = {
  right: 'reload',
  summary: 'Lifts the pause that a server has imposed on a source, and restores its normal pace, on every node.',
  inputs: {
    code: {
      description: 'Code of any service of the source.',
      type: 'integer',
      minimum: 1,
      maximum: 0xffff_ffff,
      required: true,
    },
    resetBudget: {
      description: 'Also forget the requests that the source has spent.',
      type: 'boolean',
      default: false,
    },
  },
  async run({ sourceRunners }, fields) {
    const code = fields.code as number;
    if (!sourceRunners?.hasSource(code)) return invalid(`no service with a source has the code ${code}`);
    const resets = fields.resetBudget === true;
    if (resets && !sourceRunners.canResetBudget(code)) invalid(`the source of service ${code} has no budget`);
    const { pauses } = sourceRunners;
    const pauseMs = pauses.remaining(code);
    const shared = await Promise.all([sourceRunners.resume(code), !resets || pauses.resetBudget(code)]);
    if (shared.every(Boolean)) return { pauseMs, ...(resets && { budgetReset: true }) };
    const problem = 'the pause is lifted at this node, but the other nodes learn that only when it reaches NATS again';
    throw new TrunklineError('DISCONNECTED', problem, { retryable: true });
  },
};
