import { TrunklineError } from '@trunkline/proto/internal';
import type { Ending } from '../../providers/upstream.js';
import { type Command, OTHER_PARAMS } from '../../streams/commands/command.js';
import { hasSameParams } from '../../streams/commands/commands.js';
import type { OutcomeKey } from '../../streams/commands/key-index.js';
import type { Outcome } from '../../streams/commands/outcome-list.js';
import type { Registry } from '../../streams/registry.js';
import type { KeyClaim } from '../ports.js';
import type { NodeCalls } from '../rpc/node-calls.js';
import type { OwnClaims } from './own-claims.js';

interface Question extends OutcomeKey {
  readonly token: string;
  readonly code: number;
  /** The params as sent, and with their defaults. */
  readonly params: string;
  readonly completed: string;
}

/** The result is in Base64. `abandoned` means that the command has not started, and never will. */
type Answer = { readonly result?: string | undefined; readonly ending: Ending } | 'abandoned' | 'unknown';

/** Gets the outcome of a command from the node that has claimed its key (PROTOCOL.md §43.4). */
export class OutcomeCalls {
  constructor(
    private readonly registry: Registry,
    private readonly calls: NodeCalls,
    private readonly claims: OwnClaims,
    private readonly self: string,
  ) {
    calls.serveText('outcome', async (text) => JSON.stringify(await this.answer(JSON.parse(text) as Question)));
  }

  /** Resolves when the command of the claim has ended, or when its node is unavailable. */
  async ask(
    { node, token }: KeyClaim,
    { attempt: { id, hash, params }, stream }: Command,
  ): Promise<Pick<Outcome, 'result' | 'ending'> | 'abandoned' | 'unknown'> {
    const question = { id, hash, token, code: stream.code, params, completed: stream.params };
    const answer = await (node === this.self ? this.answer(question) : this.call(node, question));
    if (typeof answer === 'string') return answer;
    const { result, ending } = answer;
    return { result: result === undefined ? undefined : Uint8Array.fromBase64(result), ending };
  }

  private async call(node: string, question: Question): Promise<Answer> {
    try {
      return JSON.parse(await this.calls.callWithText(node, 'outcome', JSON.stringify(question))) as Answer;
    } catch (error) {
      if (error instanceof TrunklineError) return 'unknown';
      throw error;
    }
  }

  private async answer(question: Question): Promise<Answer> {
    const { commands } = this.registry;
    const claim = this.claims.find(question.token);
    if (claim?.state === 'abandoned') return 'abandoned';
    if (claim?.state !== 'open') {
      const kept = commands.outcomes.find(question);
      if (kept === undefined) return 'unknown';
      return this.conflicts(question, kept.params) ? { ending: OTHER_PARAMS } : answerWith(kept);
    }
    if (this.conflicts(question, commands.findOpen(question)!.attempt.params)) return { ending: OTHER_PARAMS };
    // The result may be part of a batch, which is valid only during the callback.
    return new Promise((resolve) =>
      claim.followers.push((outcome) => resolve(outcome ? answerWith(outcome) : 'abandoned')),
    );
  }

  private conflicts({ code, params, completed }: Question, first: string): boolean {
    const service = this.registry.service(code);
    return service === undefined ? first !== params : !hasSameParams(service, first, params, completed);
  }
}

const answerWith = ({ result, ending }: Outcome): Answer => ({ result: result?.toBase64(), ending });
