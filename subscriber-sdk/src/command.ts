import { type BodyOf, type CodeOf, type Lenient, type ServiceType, TrunklineError } from '@trunkline/proto/internal';
import type { Client } from './client.js';
import { SEND_COMMAND } from './live-client.js';
import type { Message } from './message.js';
import type { CommandOptions } from './options.js';
import type { Arguments, TypedClient, TypedMessage } from './typed-client.js';

/**
 * Sends a command to a service with `"serves": "commands"`, and resolves with its answer. The command starts at most
 * once, even if the SDK resends the request after a reconnect.
 * @throws TrunklineError A retryable error if this attempt has not started, OUTCOME_UNKNOWN if it may have (see
 * `isOutcomeUnknown`), or the error with which the dispatcher has refused it or the handler has failed.
 */
export function command<Caller extends Client, Code extends number>(
  client: Caller,
  code: Code & CodeFor<ServicesOf<Caller>>,
  ...rest: ArgumentsFor<ServicesOf<Caller>, Code>
): Promise<AnswerFor<ServicesOf<Caller>, Code>>;
export function command(client: Client, code: number, options: Lenient<CommandOptions> = {}): Promise<Message> {
  try {
    const send = (client as unknown as Partial<Record<symbol, Send>> | undefined)?.[SEND_COMMAND];
    if (send === undefined)
      throw TrunklineError.ofCall('OPTION_INVALID', 'the first argument of command must be a client');
    return send.call(client, code, options);
  } catch (error) {
    return Promise.reject(error);
  }
}

type Send = (this: Client, code: number, options: Lenient<CommandOptions>) => Promise<Message>;

/** The services of a typed client, or undefined. */
type ServicesOf<Caller> =
  Caller extends TypedClient<infer Services> ? ([keyof Services] extends [never] ? undefined : Services) : undefined;
type CodeFor<Services> = Services extends undefined ? number : CodeOf<Services>;
type ServiceOf<Services, Code> = Extract<Services[Code & keyof Services], ServiceType>;
type ArgumentsFor<Services, Code> = Services extends undefined
  ? [options?: Lenient<CommandOptions>]
  : Arguments<Lenient<CommandOptions>, ServiceOf<Services, Code>>;
type AnswerFor<Services, Code> = Services extends undefined ? Message : TypedMessage<BodyOf<ServiceOf<Services, Code>>>;
