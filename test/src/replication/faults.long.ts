// Three nodes, three NATS servers and the clients, each in a network namespace of its own, under random faults and
// operator actions. The servers are a current release, because NATS 2.9 itself loses confirmed entries under partitions.

import assert from 'node:assert/strict';
import { type ChildProcess, execFile, fork } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { Hosts } from '../cluster/hosts.js';
import { binary, repository } from '../support/command.js';
import { SeededRandom } from '../support/memory-link.js';
import { NATS_AUTHORIZATION, NATS_LOGIN, NatsServer, withLogin } from '../support/nats-server.js';
import { ProcessSystem } from '../support/process-system.js';
import { CURRENT_NATS, requires } from '../support/requirements.js';
import { until } from '../support/wait.js';
import type { LoadReport } from './load-process.js';
import { type CopyRow, FAULTY_DISK, queue } from './replicated-cluster.js';

const NODES = ['a', 'b', 'c'];
const SERVERS = ['n1', 'n2', 'n3'];
const FAULTS = Number(process.env.REPLICATION_FAULTS ?? 50);
const SEED = Number(process.env.REPLICATION_SEED ?? 1);
const TOKEN = 'the-token-of-the-clients';
const LIMIT = 180_000;
const FAILURES = ['kill', 'freeze', 'partition', 'leader'];
const ACTIONS = ['restore', 'rollback', 'purge', 'old directory', 'home list', 'configuration', 'stalled', 'full'];
/** The kinds to inject, in this order. By default, each is drawn: a failure or an operator action with equal chance. */
const KINDS = process.env.REPLICATION_KINDS?.split(',');

interface Fault {
  readonly what: string;
  repair(): unknown;
}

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
  private injected = 0;

  async start(): Promise<void> {
    const { hosts } = this;
    const routes = SERVERS.map((name) => `nats://${hosts.ip(name)}:6222`);
    for (const name of SERVERS) {
      const ip = hosts.ip(name);
      const more = `server_name: ${name}\n${NATS_AUTHORIZATION}\nhttp: "${ip}:8222"\ncluster { name: test, listen: "${ip}:6222", routes: [${routes}] }`;
      const program = hosts.program(name, process.env.NATS_SERVER ?? CURRENT_NATS);
      this.servers.set(name, await NatsServer.start(more, 4222, { ip, program }));
    }
    const nats = [...this.servers.values()].map(({ url }) => withLogin(url));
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
    await this.nodes
      .get(node)!
      .startDispatcher({ execPath: this.hosts.program(node, process.execPath), node: FAULTY_DISK });
  }

  private async kill(...nodes: string[]): Promise<void> {
    await Promise.all(nodes.map((node) => this.nodes.get(node)!.dispatcher.kill()));
  }

  private directory(node: string): string {
    return join(this.nodes.get(node)!.folder, 'data');
  }

  private async wipe(...nodes: string[]): Promise<void> {
    await this.kill(...nodes);
    for (const node of nodes) rmSync(this.directory(node), { recursive: true });
  }

  private command(...args: string[]): Promise<{ stderr: string }> {
    return promisify(execFile)(process.execPath, [binary, ...args], { env: { TRUNKLINE_TOKEN: TOKEN } });
  }

  /** Purges or deletes the stream of the log, as the `nats` command would. */
  private async onLog(verb: 'PURGE' | 'DELETE'): Promise<void> {
    const script = `const nats = await (await import('@nats-io/transport-node')).connect({ servers: process.argv[1], ...${JSON.stringify(NATS_LOGIN)} });
      const { success, error } = (await nats.request(process.argv[2], '', { timeout: 10000 })).json();
      process.exit(success || error.err_code === 10059 ? 0 : 1);`;
    const { url } = this.servers.get(this.pick(SERVERS))!;
    const args = ['--input-type=module', '-e', script, url, `$JS.API.STREAM.${verb}.trunkline_test_log`];
    const ask = () => promisify(execFile)(this.hosts.program('clients', process.execPath), args, { cwd: repository });
    await this.until(() => ask().then(Boolean, () => false), `NATS accepts ${verb}`);
  }

  private async problem(node: string, text: RegExp): Promise<void> {
    const ask = () => this.nodes.get(node)!.query<{ items: { text: string }[] }>({ show: 'overview' });
    await this.until(
      () =>
        ask().then(
          ({ items }) => items.some((item) => text.test(item.text)),
          () => false,
        ),
      `node ${node} reports ${text}`,
    );
  }

  private role(node: string, role: string): Promise<void> {
    const hasRole = (rows: readonly CopyRow[]) => rows.some(({ self, queues }) => self && queues === role);
    return this.until(
      () =>
        this.nodes
          .get(node)!
          .list<CopyRow>('nodes')
          .then(hasRole, () => false),
      `node ${node} is ${role}`,
    );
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

  /** Waits until the queues are refused with a remedy, and follows it on the given nodes. */
  private async recoverLog(nodes: readonly string[]): Promise<void> {
    const { home } = this;
    await this.problem(home, new RegExp(`node ${home} has failed: .*move the newest copy into a new log`));
    const { address, folder } = this.nodes.get(home)!;
    const file = join(folder, 'queues.backup');
    const { stderr } = await this.command('backup', file, '--force', '--node', home, '--dispatcher', address);
    assert.match(stderr, /may be behind/);
    await this.wipe(...nodes);
    await this.onLog('DELETE');
    const first = this.pick(nodes);
    await this.command('restore', file, this.directory(first));
    await this.startNode(first);
    await this.role(first, 'home');
    for (const node of nodes) if (node !== first) await this.startNode(node);
  }

  /** Restarts the nodes one after another with another list in `cluster.home`. */
  private async listHomes(home: string[]): Promise<void> {
    for (const [name, node] of this.nodes) {
      node.write({ ...node.configuration, cluster: { ...node.configuration.cluster!, home } });
      await this.kill(name);
      await this.startNode(name);
    }
  }

  private async act(kind: string): Promise<Fault> {
    const { home } = this;
    const others = NODES.filter((node) => node !== home);
    const standby = this.pick(others);
    const what = `${kind} (home ${home}, standby ${standby})`;
    if (kind === 'restore') {
      await this.kill(standby);
      await this.onLog('DELETE');
      await this.recoverLog(NODES.filter((node) => node !== standby));
      await this.startNode(standby);
      await this.problem(standby, /a copy of another log.*empty the data directory/);
      return { what, repair: () => this.wipe(standby).then(() => this.startNode(standby)) };
    }
    if (kind === 'rollback') {
      const servers = [...this.servers.values()];
      await Promise.all(servers.map((server) => server.kill()));
      const rollBacks = servers.map((server) => server.saveStore());
      await Promise.all(servers.map((server) => server.start()));
      await this.progress('every');
      await this.healthy();
      await Promise.all(servers.map((server) => server.kill()));
      await Promise.all(rollBacks.map((rollBack) => rollBack()));
      await this.recoverLog(NODES);
      return { what, repair() {} };
    }
    if (kind === 'purge') {
      await this.onLog('PURGE');
      await this.wipe(...others);
      await this.startNode(standby);
      await this.role(standby, 'standby');
      await this.wipe(home);
      const stopped = NODES.filter((node) => node !== standby);
      return { what, repair: () => Promise.all(stopped.map((node) => this.startNode(node))) };
    }
    if (kind === 'old directory') {
      const [directory, old] = [this.directory(standby), `${this.directory(standby)}.old`];
      await this.kill(standby);
      cpSync(directory, old, { recursive: true });
      await this.startNode(standby);
      await this.progress('every');
      await this.wipe(standby);
      renameSync(old, directory);
      await this.kill(...NODES.filter((node) => node !== standby));
      for (const node of [standby, ...others.filter((node) => node !== standby)]) await this.startNode(node);
      return { what, repair: () => this.startNode(home) };
    }
    if (kind === 'home list') {
      await this.listHomes(NODES.filter((node) => node !== standby));
      await this.progress('every');
      return { what, repair: () => this.listHomes(NODES) };
    }
    if (kind === 'configuration') {
      const node = this.nodes.get(others[0]!)!;
      const { configuration } = node;
      const { amqp: _, ...rest } = configuration;
      const restart = async (next: typeof configuration) => {
        node.write(next);
        await this.kill(others[0]!);
        await this.startNode(others[0]!);
      };
      await restart(this.pick([rest, { ...configuration, services: [queue(41, { storage: 'memory' })] }]));
      await this.problem(home, new RegExp(`node ${others[0]} (has different|is not fit|has failed)`));
      // Another storage is a conflict only while the queue has messages. An empty queue would be replaced.
      await this.until(async () => (await this.report('hold')).isHeld, 'a consumer holds a message');
      await this.kill(home);
      await this.progress('some');
      await this.report('release');
      return { what, repair: () => restart(configuration).then(() => this.startNode(home)) };
    }
    const flag = join(this.nodes.get(home)!.folder, kind);
    writeFileSync(flag, '');
    await this.problem(standby, new RegExp(`node ${home} .*(the disk does not answer|disk is full)`));
    return { what, repair: () => rmSync(flag) };
  }

  /** Injects a random fault. Returns its description and the function that repairs it. */
  private async inject(): Promise<Fault> {
    const kind = KINDS?.[this.injected++ % KINDS.length] ?? this.pick(this.pick([FAILURES, ACTIONS]));
    if (ACTIONS.includes(kind)) return this.act(kind);
    const { hosts, leader } = this;
    const node = this.random.next() < 0.8 ? this.home : this.pick(NODES);
    const who = `${node === this.home ? 'home' : 'standby'} ${node}`;
    const { dispatcher } = this.nodes.get(node)!;
    if (kind === 'kill') {
      await this.wipe(node);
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
  requires('network-namespaces', 'nats-server-current'),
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
