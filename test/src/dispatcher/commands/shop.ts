import { Timer, type TrunklineError } from '@trunkline/proto/internal';
import { type ProvidedCall, Provider } from '@trunkline/publisher/core';
import { Client, type CommandOptions, command, type Message } from '@trunkline/subscriber/core';
import type { MemoryLink } from '../../support/memory-link.js';
import { MemoryRelays } from '../../support/memory-relays.js';

export const CODE = 1121;
export const ADDRESS = 'tcp://127.0.0.1:7400';
export const SERVICE = { code: CODE, serves: 'commands', deadline: '20s' };

export interface Result {
  /** The answer, or the error code and whether it is retryable. */
  text: string;
  message: string;
}

export function resultOf(answer: Promise<Message>): Result {
  const result = { text: 'pending', message: '' };
  answer.then(
    (message) => Object.assign(result, { text: message.text() }),
    ({ code, retryable, message }: TrunklineError) =>
      Object.assign(result, { text: retryable ? `${code} retryable` : code, message }),
  );
  return result;
}

export const send = (client: Client, options: CommandOptions = {}): Result => resultOf(command(client, CODE, options));
export const texts = (...results: Result[]): string[] => results.map(({ text }) => text);
export const linkOf = ({ connection }: Client | Provider): MemoryLink => connection!.session!.link as MemoryLink;

/** A dispatcher with a service of commands, on a virtual clock. Each order takes `duration` ms. */
export class Shop extends MemoryRelays {
  readonly runs: ProvidedCall[] = [];
  readonly registrations: { withdraw(): void }[] = [];
  duration = 1000;

  static async open(options: object = {}, more: object = {}): Promise<Shop> {
    const shop = new Shop();
    shop.runtime.remoteAddress = '192.0.2.1';
    await shop.start(ADDRESS, [{ ...SERVICE, ...options }], more);
    return shop;
  }

  get dispatcher() {
    return this.dispatchers.get(ADDRESS)!;
  }

  get started(): unknown[] {
    return this.runs.map(({ params }) => params);
  }

  readonly handler = async (call: ProvidedCall): Promise<string> => {
    const number = this.runs.push(call);
    await this.sleep(this.duration);
    return `order ${number}`;
  };

  sleep(ms: number): Promise<void> {
    return new Promise((resolve) => this.runtime.timers.start(new Timer({ onTimer: () => resolve() }), ms));
  }

  serve(provider: Provider): void {
    this.registrations.push(provider.provideCall(CODE, this.handler));
  }

  async worker(register: (provider: Provider) => unknown = (provider) => this.serve(provider)) {
    const provider = new Provider();
    provider.attach(this.dial(ADDRESS));
    provider.on('error', () => {});
    register(provider);
    await this.settle();
    return provider;
  }

  async client(address = ADDRESS): Promise<Client> {
    const client = new Client(this.dial(address));
    await this.settle();
    return client;
  }

  /** Breaks a connection for `ms`, and waits until it has been replaced. */
  async interrupt(end: Client | Provider, ms = 0): Promise<void> {
    linkOf(end).cut();
    await this.advance(ms);
    this.network.restore(ADDRESS);
    await this.advance(200);
  }
}
