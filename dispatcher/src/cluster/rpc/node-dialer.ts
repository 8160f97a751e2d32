import { Connection, type SessionContext, silentLog, type Transport } from '@trunkline/proto/internal';
import { type NodeRoute, ROUTE_TIMEOUT_MS } from '../ports.js';

interface Attempt {
  readonly route: NodeRoute;
  readonly connection: Connection;
  readonly since: number;
  hasFailed: boolean;
}

/**
 * Opens one connection to another node, and reports each attempt's outcome to its route. A slow attempt continues
 * beside the one on the next route, which may be down or even slower. The first to open wins.
 */
export class NodeDialer {
  /** At most one for each address of the node. */
  private attempts: Attempt[] = [];

  /** @param onAnswer Receives a connection that is open, or that is closed because the node has rejected it. */
  constructor(
    private readonly context: SessionContext,
    private readonly transport: Transport,
    private readonly onAnswer: (connection: Connection, route: NodeRoute) => void,
  ) {}

  /** Reports the attempts that have taken too long, which can change the route to the node. */
  checkTimeouts(): void {
    const now = this.context.clock.now();
    for (const attempt of this.attempts) {
      if (!attempt.hasFailed && now - attempt.since >= ROUTE_TIMEOUT_MS) this.fail(attempt, attempt.connection.missing);
    }
  }

  /** Starts an attempt on the route unless it has one. Attempts to reach another process end. */
  dial(route: NodeRoute | undefined): void {
    if (this.attempts[0]?.route.token !== route?.token) this.closeAttempts();
    if (route === undefined || this.attempts.some((attempt) => attempt.route.address === route.address)) return;
    const { context, transport } = this;
    const { address, token } = route;
    const connection = new Connection({
      context,
      transport,
      addresses: [address],
      token,
      seeks: 'node',
      log: silentLog,
    });
    const attempt = { route, connection, since: context.clock.now(), hasFailed: false };
    this.attempts.push(attempt);
    connection.addRole({
      onOpen: (session) => this.answered(attempt, !session.peerHas('node')),
      onLost: (reason) => this.answered(attempt, reason.code === 'UNAUTHENTICATED'),
      onControl: () => false,
      onData: () => false,
      onCredit: () => {},
    });
  }

  private answered(attempt: Attempt, isStranger: boolean): void {
    if (!this.attempts.includes(attempt)) return;
    const { connection, route } = attempt;
    this.attempts = this.attempts.filter((other) => other !== attempt);
    if (isStranger && route.hasFallback) {
      void connection.close();
      this.fail(attempt, 'the address leads to another dispatcher');
      return;
    }
    this.closeAttempts();
    if (connection.state === 'open') route.opened?.();
    this.onAnswer(connection, route);
  }

  private fail(attempt: Attempt, reason: string): void {
    attempt.hasFailed = true;
    attempt.route.failed?.(reason);
  }

  private closeAttempts(): void {
    for (const { connection } of this.attempts.splice(0)) void connection.close();
  }

  close(): void {
    for (const { route, connection, since, hasFailed } of this.attempts) {
      if (!hasFailed) route.abandoned?.(since, connection.missing);
    }
    this.closeAttempts();
  }
}
