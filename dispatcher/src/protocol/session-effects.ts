import { isRenamedUser } from '@trunkline/proto/internal';
import type { Access, Principal } from '../access/access.js';
import type { Authenticator } from '../access/authenticator.js';
import { reportedUser } from '../access/user-name.js';
import { counted } from '../core/words.js';
import { sameValue } from '../options/json.js';
import type { Peer } from '../peers/peer.js';
import type { Configuration } from '../routing/configuration.js';
import { ForwardingTable } from '../routing/forwarding-table.js';
import { isOpen } from '../routing/plan/clients.js';
import { type Effect, labelOf } from '../routing/plan/effect.js';
import type { StreamMember } from '../streams/delivery/member.js';
import { dependsOnUser, judgeRole, subscriptionsOf } from './session-access.js';

/** The connected clients, and the names of the queues that they use. */
interface Connected {
  readonly peers: ReadonlyMap<number, Peer>;
  readonly authenticator: Authenticator;
  queueName(code: number): string | undefined;
}

/** A service or queue, and what its users are called. */
interface Place {
  readonly subject: string;
  readonly code: number;
  readonly noun: string;
}

const ending = (count: number, noun: string) => counted(count, `${noun} ends`, `${noun}s end`);

const TEXTS = {
  forbidden: (count: number, noun: string) => `${ending(count, noun)} with FORBIDDEN`,
  unauthenticated: (count: number, noun: string) =>
    `${ending(count, noun)} with UNAUTHENTICATED, unless the client has other credentials`,
  undecided: (count: number, noun: string) =>
    `${ending(count, noun)} with FORBIDDEN, unless "restrict" allows the request with the defaults of the current params schema`,
  renamed: (count: number, noun: string) =>
    `${ending(count, noun)} with FORBIDDEN, because the client gets another name`,
  closed: (count: number, noun: string) =>
    `${ending(count, noun)} with UNAUTHENTICATED, because the client becomes another user and closes`,
  unprovided: (count: number) =>
    `${counted(count, 'stream loses its', 'streams lose their')} provider, whose access is revoked`,
  resubscribed: (count: number) =>
    `${counted(count, 'subscription continues', 'subscriptions continue')} after a reconnect, and may get a gap`,
  rejoined: (count: number) =>
    `${counted(count, 'consumer continues', 'consumers continue')} after a reconnect, and unacknowledged messages are redelivered`,
  reprovided: (count: number) =>
    `${counted(count, 'stream is', 'streams are')} requested again, because the provider reconnects`,
};
type Loss = keyof typeof TEXTS;

/** The losses that last only until the client has reconnected. */
const INTERRUPTIONS: readonly Loss[] = ['resubscribed', 'rejoined', 'reprovided'];

/** Counts, per service and queue, what connected clients lose through the access settings of a configuration. */
export function sessionEffects(connected: Connected, running: Configuration, next: Configuration): Effect[] {
  if (sameValue([running.tokens, running.access], [next.tokens, next.access])) return [];
  const access = connected.authenticator.preview(next);
  const losses = new Losses(connected, running, next);
  for (const peer of connected.peers.values()) if (peer.login !== undefined) losses.add(peer, access);
  // An open dispatcher accepts every client that reconnects.
  if (isOpen(next)) return losses.effects();
  const recheck = (principal: Principal) => access.recheck(principal);
  let count = 0;
  for (const live of connected.authenticator.principals.values()) count += live.countAmqpLosses(recheck);
  const text = `AMQP: ${ending(count, 'consumer')}, because access is revoked`;
  return count === 0 ? losses.effects() : [...losses.effects(), { kind: 'ended', text }];
}

/** Leaves out the services and queues that the same edit removes, because those have their own effects. */
class Losses {
  private readonly table: ForwardingTable;
  private readonly queues: ReadonlySet<number>;
  private readonly removedQueues: ReadonlySet<number>;
  private readonly counts = new Map<string, Place & { loss: Loss; count: number }>();

  constructor(
    private readonly connected: Connected,
    running: Configuration,
    next: Configuration,
  ) {
    this.table = new ForwardingTable(next.services);
    this.queues = new Set(next.queues.map(({ code }) => code));
    this.removedQueues = new Set(running.queues.map(({ code }) => code).filter((code) => !this.queues.has(code)));
  }

  add(peer: Peer, access: Access): void {
    const { principal } = peer;
    const kept = access.recheck(principal);
    const next = kept ?? access.identifyAgain(principal);
    const closes =
      next !== undefined &&
      next.name !== principal.name &&
      peer.session.peerHas('identity') &&
      isRenamedUser(reportedUser(principal), reportedUser(next));
    if (!closes && kept !== undefined && kept.name !== principal.name) {
      for (const member of subscriptionsOf(peer))
        if (dependsOnUser(member)) this.atService(member.code, 'renamed', member.requestCount);
    }
    if (!closes && kept?.role.equals(principal.role)) return;
    const role = closes ? undefined : next?.role;
    const loss = closes ? 'closed' : role === undefined ? 'unauthenticated' : 'forbidden';
    const verdict = role && judgeRole(peer, principal.role, role, (member) => this.hasOlderParams(member));
    for (const { code, requestCount } of verdict?.forbidden ?? subscriptionsOf(peer))
      this.atService(code, loss, requestCount);
    if (kept !== undefined && verdict?.closes === false) return;
    for (const { code, requestCount } of verdict?.undecided ?? []) this.atService(code, 'undecided', requestCount);
    for (const { code, requestCount } of verdict?.permitted ?? []) this.atService(code, 'resubscribed', requestCount);
    for (const { stream } of peer.provider?.upstreams ?? [])
      this.atService(stream.code, role?.allows('provide', stream.code) ? 'reprovided' : 'unprovided', 1);
    for (const { code, groupName } of peer.consumers.values()) {
      if (code === 0 || this.removedQueues.has(code)) continue;
      const subject = `queue ${labelOf(this.connected.queueName(code) ?? String(code), code)}`;
      this.count({ subject, code, noun: 'consumer' }, role?.allowsQueue(code, groupName) ? 'rejoined' : loss, 1);
    }
  }

  private hasOlderParams({ lane: { stream } }: StreamMember): boolean {
    return (
      stream.state.hasOlderParams || !sameValue(stream.service.definition.params, this.table.find(stream.code)?.params)
    );
  }

  private atService(code: number, loss: Loss, count: number): void {
    const service = this.queues.has(code) ? undefined : this.table.find(code);
    if (service === undefined) return;
    const { name, from, to } = service;
    const subject = `service ${labelOf(name, from === to ? from : `${from}-${to}`)}`;
    this.count({ subject, code: from, noun: 'subscription' }, loss, count);
  }

  private count(place: Place, loss: Loss, count: number) {
    const key = `${place.subject} ${loss}`;
    const known = this.counts.get(key) ?? { ...place, loss, count: 0 };
    known.count += count;
    this.counts.set(key, known);
  }

  /** The effects have no `count`, because a report adds up the counts of streams. */
  effects(): Effect[] {
    return [...this.counts.values()].map(({ subject, code, noun, loss, count }) => ({
      kind: INTERRUPTIONS.includes(loss) ? 'restarted' : 'ended',
      code,
      text: `${subject}: ${TEXTS[loss](count, noun)}`,
    }));
  }
}
