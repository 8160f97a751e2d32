import { type Log, TrunklineError } from '@trunkline/proto';
import { type Effect, isRefusal, refuseTogether } from './effect.js';

interface Homes {
  /** Sends the change to a node, and resolves with its effects there as JSON. */
  ask(node: string): Promise<string>;
  /** The name that stands for the home of the replicated queues while there is none. */
  readonly anyHome: string | undefined;
  readonly log: Log;
}

/**
 * Collects the effects of a change at the other nodes that store queues. An unavailable node causes only a warning, so
 * that a token can be revoked during an outage.
 * @throws TrunklineError CONFIG_INVALID or OPTION_INVALID if a node would refuse the change.
 */
export async function effectsAtHomes(nodes: readonly string[], homes: Homes): Promise<Effect[]> {
  const answers = nodes.map((node) => effectsAt(node, homes));
  await Promise.allSettled(answers);
  await refuseTogether(answers.map((answer) => () => answer));
  return (await Promise.all(answers)).flat();
}

async function effectsAt(node: string, { ask, anyHome, log }: Homes): Promise<Effect[]> {
  if (node === anyHome)
    return [{ kind: 'warning', text: 'the replicated queues have no home, so their messages were not checked' }];
  try {
    return (JSON.parse(await ask(node)) as Effect[]).map((effect) => ({
      ...effect,
      node,
      text: `once the home ${node} has this configuration${effect.kind === 'deleted' ? ' from a reload with --discard' : ''}, ${effect.text}`,
    }));
  } catch (error) {
    if (isRefusal(error)) {
      // An orphaned queue has no home in the configuration, so the command must name its node.
      throw new TrunklineError(
        error.code,
        error.message.replaceAll(/"(trunkline delete \d+)"/g, `"$1 --node ${node}"`),
      );
    }
    const text = `the home ${node} did not answer, so its stored queues were not checked`;
    log.warn({ failure: 'cluster', home: node, error: (error as Error).message }, `reload: ${text}`);
    return [{ kind: 'warning', text }];
  }
}
