import { defaultSessionLimits } from '@trunkline/proto/internal';
import { LOAD_WAIT, retryBackoff } from '../../../options/tables/streams.js';
import { backoffDelay } from '../../../queues/groups/backoff.js';
import { type CommandServiceDefinition, selectsItems } from '../../kinds/command.js';
import type { BudgetQueue } from '../budget-queue.js';
import { declaresText, TEXT } from '../declared-body.js';
import { parseDocument, textOf } from '../document.js';
import type { Verdict } from '../error-rules.js';
import { Feed, type FeedOutput, type FeedReader } from '../feed/feed.js';
import { isKeepalive } from '../feed/housekeeping.js';
import type { FeedParts } from '../feed/topic-state.js';
import { Topics } from '../feed/topics.js';
import type { Exited } from '../io.js';
import { maxKeysOf, type Outlet } from '../outlet.js';
import { compileMatch } from '../pointer.js';
import { type Misfit, Selector, traceItems, unreadable } from '../selector.js';
import { SourceError, Timeout } from '../source.js';
import { type Commands, describeExit, type Run } from './commands.js';
import { LineWait } from './line-wait.js';
import { LineSplitter } from './lines.js';
import { isTooLarge, type LineResponse, responseOf, sendLine } from './response.js';

/** Exit codes above this one stand for a signal. */
const KILLED = 128;
/** Time after which a restarted command that does not usually begin with output counts as working, in ms. */
const WORKS_AFTER = 3000;
/** Commands print status lines between their rows, and have no module that could skip them. */
const TEXT_LINE: Misfit = { ...unreadable('a line is not JSON'), isKeyless: true };

interface CommandParts extends FeedParts {
  readonly commands: Commands;
  readonly queue: BudgetQueue;
}

/** Runs a command without `every` for one stream, delivers its lines, and restarts it after a failure. */
export class CommandFeed implements FeedReader {
  readonly feed: Feed;
  /** Undefined if every line is a response as it is. */
  private readonly selection: { readonly selector: Selector; readonly topics: Topics } | undefined = undefined;
  private wait: LineWait | undefined = undefined;
  private readonly startsSnapshot: ((line: unknown) => boolean) | undefined;
  /** Whether the command has printed a line directly after a start, such as a greeting or current values. */
  private beginsWithOutput = false;

  constructor(
    private readonly service: CommandServiceDefinition,
    private readonly outlet: Outlet,
    private readonly parts: CommandParts,
    /** The command that has been started before the stream was accepted. */
    private first?: Run | undefined,
  ) {
    const [isStart, matches] = [compileMatch(service.snapshotStart), compileMatch(service.when)];
    this.startsSnapshot = service.snapshotStart && ((line) => isStart(line) && matches(line));
    if (selectsItems(service)) {
      const { code, retention, loadWait } = service;
      const topics = new Topics(
        { code, messages: service, retention: retention!, loadWait, isStartOptional: true },
        { ...parts, keepalives: service.keepalives },
        '"when", "each" or "where"',
      );
      this.selection = { selector: new Selector(service, maxKeysOf(service) > 0, true), topics };
      topics.add('', outlet);
    } else this.awaitLines();
    // A command that is started again has the whole wait to print a value, before it counts as silent.
    const restart = () => service.retention?.keep === 'last' && outlet.hasWorked && this.awaitLines();
    this.feed = new Feed(this, this.selection?.topics ?? outputOf(outlet, restart), {
      ...parts,
      service,
      silence: service.silence,
    });
    // Node.js discards the output of a command that exits before anything reads it.
    this.feed.start(first !== undefined);
  }

  private awaitLines(): void {
    const { service, outlet } = this;
    this.wait?.stop();
    outlet.load.begin();
    this.wait = new LineWait(
      service.loadWait ?? LOAD_WAIT,
      () => outlet.load.end('silence'),
      () => outlet.isStale,
    );
  }

  close(): void {
    this.first?.stop();
    this.wait?.stop();
    this.selection?.topics.remove('', this.outlet);
    this.feed.close();
  }

  delayAfter(failures: number): number {
    return backoffDelay(this.service.retry || retryBackoff.read({}), failures, Math.floor(Math.random() * 2 ** 24));
  }

  async read(signal: AbortSignal): Promise<Verdict | undefined> {
    const { commands, queue } = this.parts;
    let run = this.first;
    const isFirst = run !== undefined;
    this.first = undefined;
    if (run === undefined) {
      await queue.turn(signal);
      try {
        run = await commands.startWithinLimit(this.outlet, signal);
      } catch (error) {
        return { action: 'retry', problem: commands.problemOf(error) };
      }
    }
    if (signal.aborted) run.stop();
    else signal.addEventListener('abort', run.stop);
    const exited = await this.readLines(run, isFirst);
    if (signal.aborted && this.outlet.isUnrepeatable) this.outlet.fail(signal.reason.message);
    signal.throwIfAborted();
    return this.exited(exited);
  }

  /** @throws SourceError */
  private async readLines({ stdout, exited }: Run, isFirst: boolean): Promise<Exited> {
    const { feed, service, outlet } = this;
    const { clock, timers } = this.parts.context;
    const startedAt = clock.now();
    const lines = new LineSplitter(defaultSessionLimits.maxMessage);
    const open = () => feed.isConnected || feed.opened(false);
    // A start does not show that the command has reached its server, so a stream that has failed waits for evidence.
    const quietStart = new Timeout(timers, open);
    if (isFirst && !outlet.hasWorked) open();
    else if (!this.beginsWithOutput && service.silence === undefined) quietStart.start(WORKS_AFTER);
    const deliver = (line: Uint8Array) => {
      this.beginsWithOutput ||= clock.now() - startedAt < WORKS_AFTER;
      open();
      return this.deliver(line);
    };
    try {
      feed.expectData();
      for await (const chunk of stdout) {
        feed.expectData();
        for (const line of lines.push(chunk)) await deliver(line);
      }
      const end = await exited;
      const rest = lines.rest();
      // The last line of a command that was killed may be cut off.
      if (rest !== undefined && end.exit <= KILLED) await deliver(rest);
      return end;
    } catch (error) {
      if (!isTooLarge(error)) throw error;
      if (!outlet.hasWorked || outlet.isUnrepeatable)
        outlet.subscription.end({ code: 'MESSAGE_TOO_LARGE', message: error.message });
      throw new SourceError(error.message);
    } finally {
      quietStart.stop();
    }
  }

  /** Waits while the dispatcher applies backpressure. The command's pipe then fills and blocks it, so no line is dropped. */
  private deliver(line: Uint8Array): Promise<void> | undefined {
    const { feed, outlet, selection } = this;
    const { context, statistics } = this.parts;
    statistics.messages++;
    if (selection === undefined) {
      const response = this.service.contractBody === undefined ? responseOf(line) : this.admit(line);
      if (response === undefined) return feed.handled();
      const sending = sendLine(outlet.subscription, response, this.wait);
      outlet.lineSent();
      feed.handled();
      return sending && feed.waitFor(sending);
    }
    if (line.every((byte) => byte <= 0x20)) return undefined;
    context.trace?.('received', textOf(line) ?? `${line.length} bytes`);
    const { selector, topics } = selection;
    const document = parseDocument(line);
    if (document === undefined && isKeepalive(textOf(line), this.service.keepalives)) return undefined;
    const items = document ? selector.select(document) : [TEXT_LINE];
    traceItems(context, items);
    if (document === undefined) topics.deliver(items!);
    else {
      // A command starts a snapshot after a reconnection of its own, which is a gap even for an empty table.
      if (this.startsSnapshot?.(document.value)) feed.startOver();
      topics.received(document, items, selector);
    }
    return feed.handled();
  }

  /** Returns what the contract leaves of a plain line, or undefined if the line is skipped. */
  private admit(line: Uint8Array): LineResponse | undefined {
    if (line.every((byte) => byte <= 0x20)) return undefined;
    const value =
      (declaresText(this.service) ? undefined : parseDocument(line)?.text) ?? TEXT + Buffer.from(line).toString();
    const body = this.outlet.admitMessage('', value);
    if (body === undefined) return undefined;
    if (declaresText(this.service)) return { body: Buffer.from(body), options: { json: true } };
    return responseOf(line, body === value ? line : Buffer.from(body[0] === TEXT ? '' : body));
  }

  /** Ends the stream with the exit code, unless the command has failed and is meant to keep running. */
  private async exited(end: Exited): Promise<Verdict | undefined> {
    const { service, outlet, selection } = this;
    const isLasting = outlet.hasWorked || end.exit > KILLED || (selection ?? service.silence) !== undefined;
    if (end.exit === 0 && this.feed.isConnected) selection?.topics.finish();
    // A table that has not received a snapshot must not be completed with its former rows.
    const isUnfinished = selection !== undefined && outlet.isStale;
    if ((end.exit === 0 && !isUnfinished) || !isLasting || outlet.isUnrepeatable) {
      this.feed.suspendSilence();
      await outlet.complete(end);
      this.close();
    }
    return { action: 'retry', problem: describeExit(end) };
  }
}

/** The output of a command whose lines are responses as they are. */
const outputOf = (outlet: Outlet, restart: () => void): FeedOutput => ({
  outlets: [outlet],
  sole: outlet,
  setProblem: (problem) => outlet.setProblem(problem),
  gap: () => outlet.load.gap(),
  restart,
  close() {},
});
