import { AmqpGateway } from './gateway.js';
import { type AmqpContext, AmqpService } from './service.js';

export type AmqpEndpoint = AmqpService | AmqpGateway;

/** Opens the ports for AMQP, with a broker behind them unless another node has it. @throws TrunklineError ADDRESS_IN_USE, ADDRESS_INVALID */
export function openAmqpDoor(subject: AmqpContext): Promise<AmqpEndpoint> {
  const { nodeServices, homes } = subject;
  if (nodeServices === undefined || homes.main === undefined) return AmqpService.open(subject);
  return AmqpGateway.open(subject, nodeServices, homes.main);
}
