import { payload, type Transport, TrunklineError, Type } from '@trunkline/proto/internal';
import { NODE, type Principal } from '../access/access.js';
import type { Authenticator } from '../access/authenticator.js';
import type { Core } from '../core/core.js';
import type { Peer } from '../peers/peer.js';
import type { Admission } from '../protocol/admission.js';
import type { ProviderMessages } from '../protocol/provider-messages.js';
import type { ProviderSessions } from '../protocol/provider-sessions.js';
import type { Pushes } from '../protocol/pushes.js';
import type { Relays } from '../protocol/relay/relays.js';
import type { SourceRunners } from '../protocol/sources/source-runners.js';
import type { Queues } from '../queues/index.js';
import type { CodeOwners } from '../routing/code-owners.js';
import type { Configuration } from '../routing/configuration.js';
import type { ConfigurationDiff } from '../routing/configuration-diff.js';
import { requiresAuthentication } from '../routing/plan/clients.js';
import type { QueueHomes } from '../routing/queue-homes.js';
import type { Recorder } from '../streams/recorder.js';
import type { Registry } from '../streams/registry.js';
import type { Cluster } from './cluster.js';
import { CommandKeys } from './commands/command-keys.js';
import { StoreIdentity } from './membership/store-identity.js';
import { isNode, NodeCredentials } from './node-credentials.js';
import { NodeServices } from './node-services.js';
import type { ClusterOptions } from './ports.js';
import type { QueuesHost } from './queues/hosted-queues.js';
import { LogPosts } from './queues/log-posts.js';
import { MovingHome } from './queues/moving-home.js';
import { PlannedAbsences } from './queues/planned-absences.js';
import type { RemoteQueues } from './queues/remote-queues.js';
import { RemoteRecorder } from './queues/remote-recorder.js';
import { LinkSenders } from './rpc/link-senders.js';
import { StrandedClients } from './stranded-clients.js';
import { InheritedRows } from './streams/inherited-rows.js';
import { nodeAdmission, paceBacklog, receivePosition, receiveShare } from './streams/node-subscriptions.js';
import { Pauses } from './streams/pauses.js';
import { RemotePushes } from './streams/remote-pushes.js';
import { StreamRouter } from './streams/stream-router.js';

/** The components of a dispatcher that clustering extends. */
export interface ClusterHost {
  readonly core: Core;
  readonly transport: Transport;
  readonly registry: Registry;
  readonly peers: ReadonlyMap<number, Peer>;
  readonly owners: CodeOwners;
  readonly authenticator: Authenticator;
  readonly recorder: Recorder;
  readonly providerMessages: ProviderMessages;
  readonly providerSessions: ProviderSessions;
  readonly pushes: Pushes;
  readonly relays: Relays;
  readonly sourceRunners: SourceRunners;
  readonly localQueues: () => Queues;
  readonly queuesHost: QueuesHost;
  /** Returns the current assignment of queues to nodes. */
  homes(): QueueHomes;
  /** Returns the name of the other node that stores the queue, or undefined if the queue is local. */
  homeOf(code: number): string | undefined;
}

const DISPLACED = 'another dispatcher has taken the name of this node';

/** Makes a dispatcher a member of a cluster. */
export class ClusterNode implements Cluster {
  readonly router: StreamRouter;
  readonly services: NodeServices;
  readonly queues: RemoteQueues;
  readonly listen: readonly string[];
  private readonly credentials: NodeCredentials;
  private readonly recordings: RemoteRecorder;
  private readonly stranded: StrandedClients;
  private readonly commandKeys: CommandKeys;
  private readonly pauses: Pauses;
  /** Undefined unless `cluster.home` is a list. */
  private readonly movingHome: MovingHome | undefined = undefined;

  constructor(
    private readonly host: ClusterHost,
    private readonly options: ClusterOptions,
  ) {
    const { core, transport, registry, recorder } = host;
    this.listen = options.listen;
    this.credentials = new NodeCredentials(core.context.random);
    this.router = new StreamRouter(host, options, this.credentials.token, () => this.disconnectClients());
    const routeTo = (node: string) => this.router.routeTo(host.homes().resolve(node));
    const absences = new PlannedAbsences(this.router, host.homes);
    const handovers = {
      isPlanned: (home: string) => absences.has(home),
      returnPost: (peer: Peer) => host.queuesHost.queueMessages.returnPost(peer),
      adoptPost: (bytes: Uint8Array, count: number) => host.queuesHost.queueMessages.adoptPost(bytes, count),
    };
    const logPosts = new LogPosts(core, options);
    if (options.replica !== undefined) host.queuesHost.queueMessages.postAdmission = logPosts;
    const senders = new LinkSenders({
      core,
      resolve: (node) => host.homes().resolve(node),
      hasLink: (node) => routeTo(node) !== undefined,
      maxDelay: options.maxLinkDelay,
      logBusyFor: () => options.replica?.linkBusyFor ?? 0,
    });
    this.services = new NodeServices({ core, transport, self: options.node, routeTo }, host, handovers, senders);
    this.queues = this.services.queues;
    this.stranded = new StrandedClients(host, this.router.membership, this.queues, options.lease);
    this.router.takesClients = () => this.stranded.takesClients;
    const parts = { cluster: options, membership: this.router.membership, remote: this.queues, homes: host.homes };
    const hasAmqp = () => host.providerSessions.connectContext.configuration().amqp !== undefined;
    const ownQueues = () => this.router.fingerprints.queues;
    this.movingHome =
      host.homes().anyHome === undefined
        ? undefined
        : new MovingHome({ ...parts, host: host.queuesHost, hasAmqp, ownQueues });
    this.router.replicaStatus = () => this.movingHome?.status;
    this.router.leaseChanged = () => {
      this.movingHome?.noticeReload();
      this.recordings.leaseChanged();
      absences.leaseChanged();
    };
    host.authenticator.extension = (token) => this.credentials.identify(token);
    this.pauses = new Pauses(core, options.grace);
    host.pushes.router = new RemotePushes(host, this.router, this.services.calls, senders, this.pauses);
    this.recordings = new RemoteRecorder(host, this.router, this.services.calls, {
      lease: options.lease,
      maxLinkDelay: options.maxLinkDelay,
      logPosts,
    });
    recorder.remote = this.recordings;
    this.router.recordings = this.recordings;
    const rows = new InheritedRows(registry, this.services.calls);
    this.router.stateAssumed = (stream) => void rows.offer(stream);
    this.commandKeys = new CommandKeys(core, registry, this.services.calls, options);
    registry.commands.clusterKeys = this.commandKeys;
  }

  get isMember(): boolean {
    const { state, mayOwn } = this.router.membership;
    return state === 'member' && mayOwn;
  }

  get exclusion(): string | undefined {
    const { displaced, refusal } = this.router.membership;
    if (displaced) return DISPLACED;
    return refusal === '' ? undefined : `this node cannot join its cluster: ${refusal}`;
  }

  get isClaiming(): boolean {
    return this.commandKeys.isBusy;
  }

  turnsAway({ session }: Peer): boolean {
    const { exclusion } = this;
    if (exclusion === undefined) return false;
    session.close('SESSION_LOST', exclusion, true);
    return true;
  }

  /** Ends all sessions and AMQP connections, so that no publish is confirmed by a store that the cluster does not use. */
  private disconnectClients(): void {
    const { peers, authenticator } = this.host;
    for (const peer of [...peers.values()]) if (peer.login !== undefined) this.turnsAway(peer);
    const others = authenticator.principals.values();
    for (let next = others.next(); next.done !== true; next = others.next()) next.value.revoke(this.exclusion!);
  }

  prepare(): Promise<void> | undefined {
    return this.options.preview && this.checkInAdvance(this.options.preview);
  }

  /** A home serves its queues before it has joined, so it must learn of a refusal before it confirms a publish. */
  private async checkInAdvance(preview: NonNullable<ClusterOptions['preview']>): Promise<void> {
    const { node, members } = this.options;
    const { joinCheck, membership } = this.router;
    const queues = this.host.localQueues();
    if (queues.store !== undefined && members.stores !== undefined)
      joinCheck.store = await StoreIdentity.open(queues, node, members.stores, this.host.core.context.random);
    const found = joinCheck.storesQueues ? await preview() : undefined;
    if (found !== undefined) membership.refuse(joinCheck.refusal(found));
  }

  open(): void {
    this.router.open(this.host.homes().text);
    this.movingHome?.onTimer();
    this.stranded.onTimer();
    this.pauses.onTimer();
    this.recordings.onTimer();
    this.commandKeys.openIfNeeded();
  }

  async leave(): Promise<void> {
    const { movingHome, recordings, router } = this;
    let leaving: Promise<void> | undefined;
    const handOverStreams = () => {
      recordings.limit();
      return router.leave();
    };
    // A home that records releases its streams before its queues, because no successor may be ready to store their
    // last responses.
    if (movingHome !== undefined) {
      await movingHome.leave(async () => {
        if (!recordings.recordsLocally) return;
        leaving = handOverStreams();
        await recordings.storedLocally();
      });
    }
    await (leaving ?? handOverStreams());
  }

  close(): Promise<void> {
    this.movingHome?.stop();
    this.stranded.stop();
    this.pauses.stop();
    this.recordings.close();
    this.commandKeys.close();
    this.services.calls.close();
    this.queues.close();
    return this.router.close();
  }

  checkReload({ services }: ConfigurationDiff, next: Configuration): void {
    this.checkAuthentication(requiresAuthentication(next));
    const changed = services.changed.find(({ fields }) => fields.includes('upstream'));
    if (changed === undefined) return;
    throw new TrunklineError('CONFIG_INVALID', `changing "upstream" of service ${changed.after.name} needs a restart`);
  }

  /** One open member would let anonymous clients reach the queues and streams of all. */
  private checkAuthentication(authenticates: boolean): void {
    const { membership, joinCheck } = this.router;
    if (membership.state === 'joining' || authenticates === joinCheck.terms.authenticates) return;
    const other = membership.nodes.others().find(({ terms }) => terms?.authenticates === !authenticates);
    if (other === undefined) return;
    const problem = `node ${other.node} ${authenticates ? 'does not require' : 'requires'} authentication`;
    throw new TrunklineError('CONFIG_INVALID', `${problem}: stop all nodes to turn it ${authenticates ? 'on' : 'off'}`);
  }

  reloaded(before: QueueHomes): void {
    const homes = this.host.homes();
    if (homes.movesFrom(before)) this.queues.homesChanged();
    this.router.tableChanged(homes.text);
    this.commandKeys.openIfNeeded();
  }

  authenticate({ token }: payload.Hello): Principal | undefined {
    // Nodes bypass the connection rate limit, because a node opens one session for each client that it proxies. Each
    // client was already rate limited by the node that it connected to.
    return this.credentials.matches(token) ? NODE : undefined;
  }

  admissionFor(peer: Peer): Admission | undefined {
    return isNode(peer) ? nodeAdmission : undefined;
  }

  hasQueue(code: number): boolean {
    return this.host.homes().has(code);
  }

  mayBeRemoteQueue(peer: Peer, code: number, batch: Uint8Array, at: number): boolean {
    const { homes, owners } = this.host;
    if (homes().main === undefined || owners.find(code)?.kind === 'service') return false;
    const { session } = peer;
    if (isNode(peer)) return homes().isStandby && (session.decode(payload.request, batch, at)?.window ?? 0) > 0;
    return (session.decode(payload.request, batch, at)?.window ?? 0) > 0;
  }

  control(peer: Peer, type: number, batch: Uint8Array, at: number): void {
    if (type === Type.AGAIN) this.queues.again(peer, batch, at);
    else if (!isNode(peer)) peer.session.countFault('unexpected');
    else if (type === Type.SHARE) receiveShare(peer, batch, at);
    else receivePosition(peer, batch, at);
  }

  data(peer: Peer, batch: Uint8Array, start: number, end: number): boolean {
    if (!isNode(peer)) return false;
    this.services.receive(peer, batch, start, end);
    return true;
  }

  wake(peer: Peer): void {
    if (isNode(peer)) paceBacklog(peer);
    this.services.wake(peer);
  }

  dropIfNode(peer: Peer): boolean {
    if (!isNode(peer)) return false;
    // Close the session of an unresponsive node so that its unacknowledged messages are redelivered. The node's clients
    // have reconnected elsewhere by now.
    peer.session.giveUp('the node is unresponsive');
    return true;
  }

  closed(peer: Peer, lost: boolean): void {
    this.services.closed(peer, lost);
  }
}
