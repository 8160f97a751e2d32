import { AmqpGateway } from './gateway.js';
import { AmqpService, type AmqpSubject } from './service.js';

export type AmqpDoor = AmqpService | AmqpGateway;

/** Opens the ports for AMQP, with a broker behind them unless another node has it. @throws TrunklineError ADDRESS_IN_USE, ADDRESS_INVALID */
export function openAmqpDoor(subject: AmqpSubject): Promise<AmqpDoor> {
  const { otherNodes, homes } = subject;
  if (otherNodes === undefined || homes.main === undefined) return AmqpService.open(subject);
  return AmqpGateway.open(subject, otherNodes, homes.main);
}
