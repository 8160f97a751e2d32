import { type Lenient, messageOf, TrunklineError } from '@trunkline/proto/internal';
import { useMemo, useSyncExternalStore } from 'react';
import type { Client } from '../client.js';
import { command } from '../command.js';
import type { LiveClient } from '../live-client.js';
import type { Message } from '../message.js';
import { Uuids } from '../uuids.js';
import type { ClientSource } from './client-source.js';
import { type Attempt, CommandAttempts } from './command-attempts.js';
import { useStable } from './hooks.js';
import type { Login } from './login.js';
import { useClientSource, useLatest } from './provider.js';
import type { UseCommandOptions, UseCommandResult } from './types.js';

/** What a contract adds to the hook. */
interface ParamsRules {
  /** The params that stand for none. */
  readonly absent?: unknown;
  /** Throws or rejects if the params are invalid. */
  readonly check?: (params: unknown) => unknown;
}

interface Props<Value> extends Lenient<UseCommandOptions<Value>>, ParamsRules {
  readonly source: ClientSource;
}

const unknownOutcome = (text: string, cause?: unknown) => new TrunklineError('OUTCOME_UNKNOWN', text, { cause });
const jsonOf = (message: Message) => (message.bodyLength === 0 ? undefined : message.json());

/** Sends the attempts of one login, and never those of an earlier user over the connection of a later one. */
class Sender<Value> {
  constructor(
    private readonly code: number,
    private readonly login: Login,
    private readonly latest: { readonly current: Props<Value> },
  ) {}

  private get hasUserChanged(): boolean {
    return this.latest.current.source.login !== this.login;
  }

  readonly send = async (attempt: Attempt): Promise<Value> => {
    // A repeat is not checked again, because its first attempt may have changed what a refinement looks up.
    await (attempt.earlier === undefined ? this.latest.current.check?.(attempt.given) : undefined);
    const [client, release] = this.connect(attempt);
    const answer = await this.command(client, attempt).finally(() => {
      release();
      if (this.hasUserChanged) throw unknownOutcome('the command may have run: the user has changed');
    });
    try {
      return (this.latest.current.decode ?? jsonOf)(answer) as Value;
    } catch (cause) {
      throw unknownOutcome(`the command has completed, but its answer cannot be decoded: ${messageOf(cause)}`, cause);
    }
  };

  /** Keeps the client open for the answer, even if a new token of the same user replaces it. */
  private connect({ earlier }: Attempt): [LiveClient, () => void] {
    const refuse = (error: TrunklineError) =>
      earlier === undefined ? error : unknownOutcome(`the command may have run: ${error.message}`, error);
    if (this.hasUserChanged || this.login.hasEnded)
      throw refuse(new TrunklineError('CLOSED', 'the user has changed, or the TrunklineProvider is not mounted'));
    const { source } = this.latest.current;
    const [client, release] = source.take();
    if (!(client instanceof TrunklineError) && client.state !== 'closed') return [client, this.login.hold(release)];
    release();
    void source.recover(undefined);
    throw refuse(
      client instanceof TrunklineError ? client : (client.connection.closedBy ?? new TrunklineError('CLOSED')),
    );
  }

  private command(client: LiveClient, { params, earlier, sending }: Attempt): Promise<Message> {
    const execution = earlier ?? new Uuids(client.connection.context.random).next();
    const { timeoutMs } = this.latest.current;
    sending(execution);
    const answer = command(client as Client, this.code, {
      params,
      execution,
      timeoutMs,
      repeat: earlier !== undefined,
    });
    // A newer token may permit the next attempt.
    answer.catch((error: TrunklineError) => {
      if (!this.hasUserChanged) void this.latest.current.source.recover(error);
    });
    return answer;
  }
}

/** The hook behind both kinds of `useCommand`. */
export function useCheckedCommand<Value, Params>(
  code: number,
  options: Lenient<UseCommandOptions<Value>>,
  rules: ParamsRules,
): UseCommandResult<Value, Params> {
  const source = useClientSource();
  const { login } = source;
  const latest = useLatest<Props<Value>>({ ...options, ...rules, source });
  const { attempts, run } = useStable(() => {
    const attempts = new CommandAttempts(new Sender(code, login, latest).send);
    return { attempts, run: (params?: unknown) => attempts.run(params === undefined ? rules.absent : params) };
  }, [login, code]);
  const state = useSyncExternalStore(attempts.subscribe, attempts.getSnapshot, attempts.getSnapshot);
  return useMemo(() => ({ ...state, run, reset: attempts.reset }), [state, attempts]);
}

/**
 * Returns the function that sends a command, and the state of its attempts. Another user starts with none.
 * @param code Code of a service with `"serves": "commands"`.
 */
export function useCommand<Value = unknown, Params = unknown>(
  code: number,
  options: Lenient<UseCommandOptions<Value>> = {},
): UseCommandResult<Value, Params> {
  return useCheckedCommand(code, options, {});
}
