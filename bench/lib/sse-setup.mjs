import { cpuSeconds } from './machine.mjs';
import { ProcessGroup } from './process-group.mjs';
import { freePort } from './processes.mjs';

/** A server of Server-Sent Events with one publishing process and one process that holds all clients. */
export class SseSetup {
  #processes;
  #port;
  #publisher;
  #clients;
  #connected = 0;
  #expected = 0;

  static async open(system) {
    const setup = new SseSetup();
    setup.#port = await freePort();
    setup.#processes = new ProcessGroup(system, await system.sse.start(setup.#port));
    try {
      setup.#clients = setup.#processes.worker('sse-clients');
      setup.#publisher = await system.sse.publisher(setup.#processes, setup.#port);
      return setup;
    } catch (error) {
      await setup.close();
      throw error;
    }
  }

  get pid() {
    return this.#processes.server.pid;
  }

  /** Connects `count` clients to the stream. */
  async connect(count) {
    const { path, greeting } = this.#processes.system.sse;
    await this.#clients.call('open', { port: this.#port, path, greeting, count });
    this.#connected += count;
  }

  /** Publishes events and waits until every client has received them. Returns the server's CPU time in seconds. */
  async deliver(events) {
    const before = cpuSeconds(this.pid);
    this.#expected += this.#connected * events.count;
    await Promise.all([
      this.#publisher.call('tick', events),
      this.#clients.call('received', { total: this.#expected }),
    ]);
    return cpuSeconds(this.pid) - before;
  }

  close() {
    return this.#processes.close();
  }
}
