import type { SimProcess } from '../../../support/simulated-runtime.js';
import type { Fault } from '../scenario.js';
import { BUSY, ERROR } from './gateway.js';
import type { Change, Server } from './server.js';

/** Interval of the heartbeats, in ms. */
const HEARTBEAT = 2000;
/** Longest time between two messages of a snapshot, in ms. A longer pause would look like its end. */
const SNAPSHOT_STEP = 150;

export const UNREADABLE = '{"type":"row","topic":';

/** The runner's end of a connection or of a command's output. */
export interface Sink {
  message(text: string, id: string | undefined): void;
  /** Receives the beginning of a message, just before the end. */
  fragment(text: string): void;
  heartbeat(): void;
  end(isOrderly: boolean): void;
}

/** One connection to a feed, whatever its framing. Messages stay in order, and are delayed but never dropped. */
export class Connection {
  readonly topics = new Set<string>();
  isOpen = true;
  /** The time at which the last message arrives. */
  private busyUntil = 0;

  constructor(
    private readonly server: Server,
    readonly runner: SimProcess,
    private readonly sink: Sink,
    /** Whether the connection carries many topics, so that it outlives a bad one. */
    private readonly isShared: boolean,
  ) {
    // A server can accept a connection and then hang.
    if (server.fault('silence')) this.stall();
    this.beat();
  }

  /** Sends the state of the topics, and from then on their changes. Only a complete state has an event ID. */
  subscribe(topics: readonly string[]): void {
    const { server } = this;
    const { dice } = server.stage.world;
    const items = this.admit(topics).flatMap((topic) => dice.shuffle([...server.histories.get(topic)!.items(), 0]));
    const texts = items.filter(Boolean).map((item) => JSON.stringify(item));
    const step = dice.pick([0, 0, SNAPSHOT_STEP]);
    server.stage.count('snapshots');
    for (const [at, text] of texts.entries()) {
      this.busyUntil += step;
      this.send(text, at === texts.length - 1 ? server.log.length : undefined);
    }
  }

  /** Sends the changes of the topics after a position in the log. */
  resume(topics: readonly string[], position: number): void {
    const { log, stage } = this.server;
    stage.count('resumed connections');
    this.admit(topics);
    for (let at = position; at < log.length; at++) this.changed(log[at]!, at + 1);
  }

  changed({ history, key, version }: Change, position: number): void {
    if (this.topics.has(history.topic)) this.send(JSON.stringify(history.item(key, version)), position);
  }

  /** Applies a fault that has just begun. */
  suffer(fault: Fault): void {
    const { badTopic } = this.server;
    if (fault === 'down' || fault === 'restart') this.end(false);
    else if (fault === 'planned end') this.end(true);
    else if (fault === 'silence') this.stall();
    else if (fault === 'unreadable message') this.send(UNREADABLE, undefined);
    else if (fault === 'bad topic' && badTopic !== undefined && this.topics.delete(badTopic)) this.refuse(badTopic);
  }

  /** Runs a task at the runner after everything that has been sent. */
  deliver(task: () => void): void {
    const { world } = this.server.stage;
    if (!this.isOpen) return;
    this.busyUntil = Math.max(this.busyUntil, world.now + this.server.latency());
    world.later(this.busyUntil - world.now, task, this.runner);
  }

  private admit(topics: readonly string[]): string[] {
    return topics.filter((topic) => {
      if (!this.server.rejects([topic])) return this.topics.add(topic);
      this.refuse(topic);
      return false;
    });
  }

  private refuse(topic: string): void {
    if (this.isShared) this.send(JSON.stringify({ type: 'refusal', topic, message: 'not entitled' }), undefined);
    else this.end(false);
  }

  private send(text: string, position: number | undefined): void {
    const { server, sink } = this;
    if (!this.isOpen) return;
    const fault = server.fault('cut body', 'error in a success', 'error that a rule matches');
    if (fault === undefined) {
      const id = position !== undefined && server.stage.scenario.hasIds ? `${server.epoch}-${position}` : undefined;
      this.deliver(() => sink.message(text, id));
      return;
    }
    const fragment = server.cut(text);
    if (fault === 'cut body') this.deliver(() => sink.fragment(fragment));
    else this.deliver(() => sink.message(fault === 'error in a success' ? ERROR : BUSY, undefined));
    this.end(server.stage.world.dice.chance(0.5));
  }

  private stall(): void {
    const { now, dice } = this.server.stage.world;
    // Messages from before an earlier stall would prove a liveness that has long ended, which no client can notice.
    if (this.busyUntil > now + SNAPSHOT_STEP) return;
    this.busyUntil = Math.max(this.busyUntil, now) + dice.pick([2000, 4000, 60_000]);
  }

  private beat(): void {
    this.server.stage.world.later(HEARTBEAT, () => {
      this.isOpen &&= this.runner.alive;
      this.deliver(() => this.sink.heartbeat());
      if (this.isOpen) this.beat();
    });
  }

  private end(isOrderly: boolean): void {
    this.deliver(() => this.sink.end(isOrderly));
    this.isOpen = false;
  }
}

/** The open connections of a feed. */
export class Feed {
  private connections: Connection[] = [];

  constructor(private readonly server: Server) {
    server.onChange = (change) => {
      for (const connection of this.open()) connection.changed(change, server.log.length);
    };
  }

  connect(runner: SimProcess, sink: Sink, isShared: boolean): Connection {
    const connection = new Connection(this.server, runner, sink, isShared);
    this.connections.push(connection);
    return connection;
  }

  suffer(fault: Fault): void {
    for (const connection of this.open()) connection.suffer(fault);
  }

  subscribeAll(topic: string): void {
    for (const connection of this.open()) connection.subscribe([topic]);
  }

  private open(): Connection[] {
    this.connections = this.connections.filter(({ isOpen }) => isOpen);
    return this.connections;
  }
}
