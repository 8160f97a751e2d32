import { AmqpGateway } from './gateway.js';
import { type AmqpContext, AmqpService } from './service.js';

export type AmqpEndpoint = AmqpService | AmqpGateway;

/**
 * Opens the AMQP listeners. Starts a local broker, or a gateway if another cluster node is the home node.
 * @throws TrunklineError ADDRESS_IN_USE, ADDRESS_INVALID
 */
export function openAmqpEndpoint(subject: AmqpContext): Promise<AmqpEndpoint> {
  const { nodeServices, homes } = subject;
  if (nodeServices === undefined || homes.main === undefined) return AmqpService.open(subject);
  return AmqpGateway.open(subject, nodeServices, homes.main);
}
