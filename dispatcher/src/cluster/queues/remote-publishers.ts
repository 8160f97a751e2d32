import { OFFSET, payload, readU32, Type } from '@trunkline/proto';
import type { Peer } from '../../peers/peer.js';
import type { NodeSession } from '../rpc/node-session.js';

/** One session publishes with at most so many pairs of a code and a publisher at one home. Beyond that it begins anew. */
const MAX_PUBLISHERS = 65_536;

interface RemotePublisher {
  readonly code: number;
  readonly line: number;
  /**
   * `missed`: some of its messages may not have reached the home. `asked`: it was sent AGAIN. Until it has answered that, all that it
   * sends is dropped, as it would overtake them.
   */
  state: 'passing' | 'missed' | 'asked';
  /** It knows that the home is away. */
  notified: boolean;
}

/**
 * Passes what one session publishes on to a home. Nothing is kept for a home that is away: that would take the credit of
 * everything else that the session sends, and publishers keep what is not confirmed anyway.
 */
export class RemotePublishers {
  private readonly publishers = new Map<string, RemotePublisher>();

  constructor(
    private readonly peer: Peer,
    private readonly home: NodeSession,
  ) {}

  /** @param bytes messages of one code and publisher */
  publish(bytes: Uint8Array, count: number): void {
    const { session } = this.peer;
    const publisher = this.find(readU32(bytes, OFFSET.code), readU32(bytes, OFFSET.line));
    const done = () => session.consume(bytes.length);
    if (this.home.isAway) this.miss(publisher);
    if (publisher.state === 'passing') this.home.send({ bytes, count, done });
    else done();
    if (this.publishers.size > MAX_PUBLISHERS) {
      session.close('LIMIT_EXCEEDED', `the session publishes into more than ${MAX_PUBLISHERS} queues`, true);
    }
  }

  private find(code: number, line: number): RemotePublisher {
    let publisher = this.publishers.get(`${code} ${line}`);
    if (publisher === undefined) {
      publisher = { code, line, state: 'passing', notified: false };
      this.publishers.set(`${code} ${line}`, publisher);
    }
    return publisher;
  }

  private miss(publisher: RemotePublisher): void {
    if (publisher.state === 'passing') publisher.state = 'missed';
    const { session } = this.peer;
    if (publisher.notified || !session.peerFeatures.includes('again')) return;
    publisher.notified = true;
    const { code } = publisher;
    const notice = { ranges: [code, code], code: 'DISCONNECTED', message: awayText(this.home.node, code) };
    session.send({ type: Type.NOTICE }, payload.notice.encode(notice));
  }

  homeAway(): void {
    for (const publisher of this.publishers.values()) this.miss(publisher);
  }

  homeBack(): void {
    for (const publisher of this.publishers.values()) {
      publisher.notified = false;
      if (publisher.state !== 'missed') continue;
      publisher.state = 'asked';
      sendAgain(this.peer, publisher, 0);
    }
  }

  /** The publisher has answered AGAIN: behind that it sends all that is not confirmed. */
  again(code: number, line: number): void {
    const publisher = this.publishers.get(`${code} ${line}`);
    if (publisher?.state === 'asked') publisher.state = 'passing';
  }
}

export const awayText = (node: string, code: number): string =>
  `the node ${node}, which has the queue ${code}, is away`;

/**
 * Lets a consumer or publisher do what it does in a new session. A client that cannot be told so gets a new session.
 * @param request of a consumer; 0: it is a publisher
 */
export function sendAgain({ session }: Peer, { code, line }: { code: number; line: number }, request: number): void {
  if (session.peerFeatures.includes('again'))
    session.send({ type: Type.AGAIN, code, line }, payload.again.encode({ request }));
  else session.close('SESSION_LOST', `the session with the home of the queue ${code} was lost`, true);
}
