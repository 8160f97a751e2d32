import { defaultSessionLimits } from '@trunkline/proto/internal';
import type { Subscription } from '@trunkline/publisher';
import { LOAD_WAIT } from '../../../options/tables/streams.js';
import type { RunningCommand } from '../io.js';
import { fillArguments } from './arguments.js';
import { Launcher, requestVariables } from './launcher.js';
import { LineWait } from './line-wait.js';
import { LineSplitter } from './lines.js';
import { isTooLarge, responseOf, sendLine } from './response.js';

interface CommandTemplate {
  readonly command: string;
  /** Argument templates, with `{name}` placeholders for params. */
  readonly args: readonly string[];
}

/**
 * Serves a command as a service, for `trunkline provide`. The command starts once per distinct request and stops when
 * the last subscriber leaves.
 */
export class CommandService {
  readonly launcher: Launcher;

  constructor(
    private readonly template: CommandTemplate,
    killAfterMs: number,
  ) {
    this.launcher = new Launcher(killAfterMs, 'inherit');
  }

  /**
   * The provider's request handler.
   * @throws TrunklineError REFUSED or PARAMS_INVALID if the command could not be started.
   */
  readonly handle = async (subscription: Subscription): Promise<() => void> => {
    const { command, args } = this.template;
    const { params, paramsBytes, code, execution } = subscription;
    const json = params === undefined ? undefined : new TextDecoder().decode(paramsBytes);
    // Without a key, this removes an inherited variable.
    const env = { ...process.env, ...requestVariables(code, json), TRUNKLINE_EXECUTION: execution };
    const running = await this.launcher.start(command, fillArguments(args, params), { env });
    void forward(running, subscription);
    return running.stop;
  };
}

/** Sends each output line of a command as a response, then ends the stream with the exit code. Never rejects. */
async function forward({ stdout, exited }: RunningCommand, subscription: Subscription): Promise<void> {
  if (subscription.isTable) subscription.reportLoading!(true);
  const wait = subscription.isTable
    ? new LineWait(LOAD_WAIT, () => subscription.reportLoading!(false, true))
    : undefined;
  try {
    const splitter = new LineSplitter(defaultSessionLimits.maxMessage);
    for await (const chunk of stdout) {
      for (const line of splitter.push(chunk)) await sendLine(subscription, responseOf(line), wait);
    }
    const rest = splitter.rest();
    if (rest !== undefined) await sendLine(subscription, responseOf(rest));
    subscription.end(await exited);
  } catch (error) {
    if (subscription.over) return;
    subscription.end({
      code: isTooLarge(error) ? 'MESSAGE_TOO_LARGE' : 'HANDLER_FAILED',
      message: (error as Error).message,
    });
  } finally {
    wait?.stop();
  }
}
