import { defaultSessionLimits } from '@trunkline/proto/internal';
import { type CommandServiceDefinition, selectsItems } from '../../kinds/command.js';
import { declaresText, TEXT } from '../declared-body.js';
import { type Document, parseDocument, textOf } from '../document.js';
import type { Verdict } from '../error-rules.js';
import { readBody } from '../network/transport.js';
import type { Fetcher, Page, Pass } from '../poll/fetcher.js';
import type { Target } from '../poll/poll.js';
import { Timeout, withTimeout } from '../source.js';
import { type Commands, describeExit, type Run } from './commands.js';

/** Time that the error output of a command may lag behind its exit, in ms. */
const ERRORS_WITHIN = 100;

/** One run of a command with `every`, whose whole output is the result. */
export class CommandPass implements Pass {
  readonly pages: Page[] = [];
  readonly documents = new Map<Page, Document>();
  readonly canRepeat = false;
  readonly minInterval = 0;
  private run: Run | undefined = undefined;
  private isAborted = false;

  constructor(
    private readonly commands: Commands,
    private readonly target: Target<CommandServiceDefinition>,
    private readonly fetcher: Pick<Fetcher, 'context' | 'limits'>,
  ) {}

  get isComplete(): boolean {
    return this.pages.length > 0;
  }

  abort(): void {
    this.isAborted = true;
    this.run?.stop();
  }

  async step(): Promise<Verdict | undefined> {
    try {
      this.run = await this.commands.start(this.target.params);
    } catch (error) {
      return { action: 'doubt', problem: this.commands.problemOf(error) };
    }
    if (this.isAborted) this.run.stop();
    const problem = await this.read(this.run);
    return problem === undefined ? undefined : { action: 'retry', problem };
  }

  /** Returns the reason why the run has failed, if it has. */
  private async read(run: Run): Promise<string | undefined> {
    const { context, limits } = this.fetcher;
    const { maxMessage } = defaultSessionLimits;
    let problem: string | undefined;
    const limit = new Timeout(context.timers, () => {
      problem = `the command did not end within ${limits.timeout / 1000} s`;
      run.stop();
    });
    limit.start(limits.timeout);
    const output = await readBody(run.stdout, maxMessage).catch(() => undefined);
    if (output === undefined) run.stop();
    const exited = await run.exited;
    limit.stop();
    if (problem !== undefined || output === undefined) return problem ?? `the output exceeds ${maxMessage} bytes`;
    if (exited.exit !== 0) return describeExit(exited);
    const text = textOf(output)?.trimEnd();
    context.trace?.('response', text ?? `${output.length} bytes`);
    if (text === '' && (await this.hasErrors(run))) return 'the command printed only error output; see the log';
    return this.accept(text, output.length > 0);
  }

  private hasErrors({ hasErrors }: Run): Promise<boolean> {
    const limit = { timers: this.fetcher.context.timers, ms: ERRORS_WITHIN, what: 'no error output' };
    return withTimeout(limit, () => hasErrors).catch(() => false);
  }

  private accept(text: string | undefined, hasOutput: boolean): string | undefined {
    const { service } = this.target;
    const { each, body, missing } = service;
    if (text === '' && each !== undefined) {
      // A blank line is how psql prints NULL, which is the aggregate of no rows.
      if (!hasOutput && missing !== 'empty')
        return 'the command printed nothing; if that means an empty list, set "missing" to "empty"';
      this.pages.push({ text: '' });
      return undefined;
    }
    const isText = declaresText(service) && !selectsItems(service);
    const document = text === undefined || isText ? undefined : parseDocument(Buffer.from(text));
    if (document === undefined && (text === undefined || (each ?? body) !== undefined)) return 'the output is not JSON';
    const page = { text: document?.text ?? TEXT + text };
    this.pages.push(page);
    if (document !== undefined) this.documents.set(page, document);
    return undefined;
  }
}
