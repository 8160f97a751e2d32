import { AmqpGateway } from './gateway.js';
import { MovingEndpoint } from './moving-endpoint.js';
import { type AmqpContext, AmqpService } from './service.js';

export type AmqpEndpoint = AmqpService | AmqpGateway | MovingEndpoint;

/**
 * Opens the AMQP listeners. Connections go to a local broker, or are forwarded if another cluster node hosts the
 * broker.
 * @throws TrunklineError ADDRESS_IN_USE, ADDRESS_INVALID
 */
export async function openAmqpEndpoint(subject: AmqpContext): Promise<AmqpEndpoint> {
  const { nodeServices, homes } = subject;
  const { main, anyHome } = homes;
  if (nodeServices === undefined || main === undefined) return AmqpService.open(subject);
  if (anyHome !== undefined) return MovingEndpoint.open(subject, nodeServices);
  const gateway = new AmqpGateway(subject, nodeServices, () => main);
  await gateway.listen();
  return gateway;
}
