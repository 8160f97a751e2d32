import { type Lenient, TrunklineError } from '@trunkline/proto';
import type { Client, ConsumeOptions, Consumer, QueueMessage } from '@trunkline/subscriber/core';
import { ContractCaller } from './caller.js';
import { type BodyOf, codeOf, type Service } from './service.js';
import { parse, then } from './validation.js';

/** A queue message whose `json()` returns the parsed job. */
export interface ContractJob<Job> extends QueueMessage {
  json(): Job;
}

/** All versions of a worker join this group, so each job runs once. */
const DEFAULT_GROUP = 'workers';

/** A client whose methods take the definitions of a contract. Create it with `connect`. */
export class ContractClient extends ContractCaller implements AsyncDisposable {
  declare protected readonly client: Client;

  /** The client that takes codes, for services outside a contract and for queue administration. */
  get plain(): Client {
    return this.client;
  }

  /**
   * Runs a handler for each job of a queue. A job that does not match its schema fails without reaching the handler.
   * @param options `group` is `"workers"` by default. With automatic acknowledgement, `window` is `concurrency` by default,
   * so that no job's timeout runs while it waits in this worker.
   */
  consume<S extends Service<'queue'>>(
    service: S,
    options: Lenient<Partial<ConsumeOptions>>,
    handler: (message: ContractJob<BodyOf<S>>) => unknown,
  ): Consumer {
    const code = codeOf(service, 'consume', ['queue']);
    if (typeof handler !== 'function')
      throw TrunklineError.ofCall('OPTION_INVALID', 'consume needs a handler as its third argument, after the options');
    const {
      group = DEFAULT_GROUP,
      ack,
      concurrency = 1,
      window = ack === 'manual' ? undefined : concurrency,
    } = options;
    return this.client.consume(code, { ...options, group, window }, (message) =>
      then(parse(service, 'body', message.json()), (job) =>
        handler(Object.defineProperty(message, 'json', { value: () => job, configurable: true })),
      ),
    );
  }

  /** Closes the client, and its connection unless a provider shares it. */
  close(): Promise<void> {
    return this.client.close();
  }

  /** Closes the client at the end of an `await using` block. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.close();
  }
}
