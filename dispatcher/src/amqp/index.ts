import { AmqpGateway } from './gateway.js';
import { type AmqpContext, AmqpService } from './service.js';

export type AmqpEndpoint = AmqpService | AmqpGateway;

/**
 * Opens the AMQP listeners. Connections go to a local broker, or are forwarded if another cluster node hosts the
 * broker.
 * @throws TrunklineError ADDRESS_IN_USE, ADDRESS_INVALID
 */
export function openAmqpEndpoint(subject: AmqpContext): Promise<AmqpEndpoint> {
  const { nodeServices, homes } = subject;
  if (nodeServices === undefined || homes.main === undefined) return AmqpService.open(subject);
  return AmqpGateway.open(subject, nodeServices, homes.main);
}
