// Three nodes, three NATS servers and the clients, each in a network namespace of its own, under random faults.

import assert from 'node:assert/strict';
import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { Hosts } from '../cluster/hosts.js';
import { SeededRandom } from '../support/memory-link.js';
import { NatsServer } from '../support/nats-server.js';
import { ProcessSystem } from '../support/process-system.js';
import { requires } from '../support/requirements.js';
import { until } from '../support/wait.js';
import type { LoadReport } from './load-process.js';
import { type CopyRow, queue } from './replicated-cluster.js';

const NODES = ['a', 'b', 'c'];
const SERVERS = ['n1', 'n2', 'n3'];
const FAULTS = Number(process.env.REPLICATION_FAULTS ?? 50);
const SEED = Number(process.env.REPLICATION_SEED ?? 1);
const TOKEN = 'the-token-of-the-clients';
const LIMIT = 180_000;

interface RaftGroup {
  readonly leader?: string;
  readonly replicas?: readonly { readonly current: boolean }[];
}

interface JetStreamState {
  readonly meta_cluster?: RaftGroup;
  readonly account_details?: readonly { readonly stream_detail?: readonly { name: string; cluster?: RaftGroup }[] }[];
}

class FaultyCluster implements AsyncDisposable {
  private readonly random = new SeededRandom(SEED);
  private readonly hosts = new Hosts([...NODES, ...SERVERS, 'clients']);
  private readonly servers = new Map<string, NatsServer>();
  private readonly nodes = new Map<string, ProcessSystem>();
  private load: ChildProcess | undefined = undefined;
  private home = '';
  private leader = '';

  async start(): Promise<void> {
    const { hosts } = this;
    const routes = SERVERS.map((name) => `nats://${hosts.ip(name)}:6222`);
    for (const name of SERVERS) {
      const ip = hosts.ip(name);
      const more = `server_name: ${name}\nhttp: "${ip}:8222"\ncluster { name: test, listen: "${ip}:6222", routes: [${routes}] }`;
      const program = hosts.program(name, process.env.NATS_SERVER ?? 'nats-server');
      this.servers.set(name, await NatsServer.start(more, 4222, { ip, program }));
    }
    const nats = [...this.servers.values()].map(({ url }) => url);
    for (const node of NODES) {
      const address = `tcp://${hosts.ip(node)}:7400`;
      const configuration = {
        // The test connects through a Unix socket, which works across network namespaces.
        listen: [`ipc://${join(hosts.folder, `${node}.socket`)}`, address],
        cluster: { name: 'test', node, nats, address, home: NODES, lease: '5s', maxLogBytes: '64MiB' },
        amqp: { address: `${hosts.ip(node)}:5672` },
        tokens: [TOKEN],
        access: { roles: { viewer: { admin: ['view' as const] } }, anonymous: 'viewer' },
        dataDirectory: 'data',
        services: [queue(41)],
      };
      this.nodes.set(node, await ProcessSystem.start(configuration, { running: false }));
      await this.startNode(node);
    }
    await this.healthy();
    const execPath = hosts.program('clients', process.execPath);
    const addresses = NODES.map((node) => hosts.ip(node));
    this.load = fork(new URL('./load-process.js', import.meta.url), [TOKEN, ...addresses], { execPath, execArgv: [] });
    await this.progress('every');
  }

  private async startNode(node: string): Promise<void> {
    await this.nodes.get(node)!.startDispatcher({ execPath: this.hosts.program(node, process.execPath) });
  }

  private pick<T>(choices: readonly T[]): T {
    return choices[Math.floor(this.random.next() * choices.length)]!;
  }

  async report(request = 'report'): Promise<LoadReport> {
    this.load!.send(request);
    const [report] = (await once(this.load!, 'message', { signal: AbortSignal.timeout(LIMIT) })) as [LoadReport];
    assert.deepEqual(report.violations, []);
    return report;
  }

  async until(condition: () => Promise<boolean>, what: string): Promise<void> {
    await until(async () => (await condition()) || sleep(200, false), what, LIMIT).catch((error: Error) => {
      const logs = [...this.nodes].map(([name, { dispatcher }]) => `${name}:\n${dispatcher.stderr.slice(-4000)}`);
      throw new Error([error.message, ...logs].join('\n'));
    });
  }

  /** Waits until some or all publishers have received more confirmations than they can have had in flight. */
  private async progress(which: 'some' | 'every'): Promise<void> {
    const before = (await this.report()).confirmed;
    const hasGrown = async () => (await this.report()).confirmed[which]((count, index) => count > before[index]! + 24);
    await this.until(hasGrown, `${which} publisher makes progress`);
  }

  /** Waits for one home, two standbys and three current NATS servers, so that the next fault leaves a majority. */
  private async healthy(): Promise<void> {
    const hasRoles = async () => {
      const views = [...this.nodes.values()].map((node) => node.list<CopyRow>('nodes').catch(() => []));
      const rows = await Promise.all(views);
      this.home = rows[0]!.find(({ queues }) => queues === 'home')?.node ?? '';
      const roleOf = (node: string) => (node === this.home ? 'home' : 'standby');
      const isWell = ({ node, state, queues }: CopyRow) => state === 'up' && queues === roleOf(node);
      return this.home !== '' && rows.every((view) => view.filter(isWell).length === NODES.length);
    };
    const urls = SERVERS.map((name) => `http://${this.hosts.ip(name)}:8222/jsz?accounts=true&streams=true`);
    const isInSync = async () => {
      const states = await this.hosts.read<JetStreamState>(SERVERS[0]!, urls).catch(() => []);
      const groupsOf = (stream: string) =>
        states.map((state) => state.account_details?.[0]?.stream_detail?.find(({ name }) => name === stream)?.cluster);
      const log = groupsOf('trunkline_test_log');
      this.leader = log[0]?.leader ?? '';
      return [states.map((state) => state.meta_cluster), groupsOf('KV_trunkline_test'), log].every((views) => {
        const leader = views[0]?.leader ?? '';
        const current = views[SERVERS.indexOf(leader)]?.replicas?.filter(({ current }) => current);
        return views.every((view) => view?.leader === leader) && current?.length === SERVERS.length - 1;
      });
    };
    await this.until(isInSync, 'the NATS servers are in sync');
    await this.until(hasRoles, 'there are a home and two standbys');
  }

  /** Injects a random fault. Returns its description and the function that repairs it. */
  private async inject(): Promise<{ what: string; repair: () => unknown }> {
    const { hosts, leader } = this;
    const node = this.random.next() < 0.8 ? this.home : this.pick(NODES);
    const who = `${node === this.home ? 'home' : 'standby'} ${node}`;
    const { dispatcher, folder } = this.nodes.get(node)!;
    const kind = this.pick(['kill', 'freeze', 'partition', 'leader']);
    if (kind === 'kill') {
      await dispatcher.kill();
      rmSync(join(folder, 'data'), { recursive: true });
      return { what: `${who} killed and its directory deleted`, repair: () => this.startNode(node) };
    }
    if (kind === 'freeze') {
      dispatcher.signal('SIGSTOP');
      return { what: `${who} frozen`, repair: () => dispatcher.signal('SIGCONT') };
    }
    if (kind === 'leader') {
      const server = this.servers.get(leader)!;
      await server.kill();
      return { what: `NATS leader ${leader} killed`, repair: () => server.start() };
    }
    // The clients can still reach every node.
    const side = this.pick([[node], [node], [node, leader], [leader]]);
    const rest = [...(this.random.next() < 0.5 ? NODES : []), ...SERVERS].filter((name) => !side.includes(name));
    hosts.drop(side, rest);
    hosts.drop(rest, side);
    return { what: `${side} cut off from ${rest} (home ${this.home})`, repair: () => hosts.heal() };
  }

  /** Injects one fault, checks that the queues work in spite of it, and repairs it. */
  async survive(): Promise<string> {
    const began = performance.now();
    const { what, repair } = await this.inject();
    try {
      await this.progress('some');
      const seconds = ((performance.now() - began) / 1000).toFixed(1);
      await repair();
      await this.healthy();
      await this.progress('every');
      return `${what}: publishing continued after ${seconds} s`;
    } catch (error) {
      throw new Error(`${what}: ${(error as Error).message}`);
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.load?.kill('SIGKILL');
    await Promise.all([...this.nodes.values(), ...this.servers.values()].map((each) => each[Symbol.asyncDispose]()));
    this.hosts[Symbol.dispose]();
  }
}

test(
  `no confirmed message is lost, stored twice or redelivered after its acknowledgement in ${FAULTS} faults`,
  requires('network-namespaces', 'nats-server'),
  async (t) => {
    await using cluster = new FaultyCluster();
    await cluster.start();
    for (let fault = 1; fault <= FAULTS; fault++) {
      let hasSurvived = false;
      await t.test(`fault ${fault}`, async (inner) => {
        inner.diagnostic(await cluster.survive());
        hasSurvived = true;
      });
      if (!hasSurvived) return;
    }
    const isDrained = async () => {
      const { pending, undelivered } = await cluster.report('stop');
      return pending + undelivered === 0;
    };
    await cluster.until(isDrained, 'every confirmed message has been delivered');
    t.diagnostic(JSON.stringify(await cluster.report()));
  },
);
