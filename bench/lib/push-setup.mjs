import { cpuOf } from './machine.mjs';
import { ProcessGroup } from './process-group.mjs';
import { freePort } from './processes.mjs';

/** A server with one event stream for each user, a process that reads them all, and a process that posts to them. */
export class PushSetup {
  #processes;
  #paths;
  #target;
  #poster;
  #clients;
  #expected = 0;

  static async open(system, users) {
    const setup = new PushSetup();
    const port = await freePort();
    setup.#paths = system.push;
    setup.#target = { port, users };
    setup.#processes = new ProcessGroup(system, await system.push.start(port));
    try {
      setup.#poster = setup.#processes.worker('http-poster');
      setup.#clients = setup.#processes.worker('sse-clients');
      await setup.#clients.call('open', { ...system.pages.sse, path: system.push.stream, port, count: users });
      await setup.#poster.call('open', { port });
      return setup;
    } catch (error) {
      await setup.close();
      throw error;
    }
  }

  /**
   * Sends `count` events to each user, each after the previous one has arrived. Returns the server's CPU time in seconds.
   * @param wanted `single` or `batch`. A server without batches gets single posts.
   */
  async deliver(wanted, count) {
    const mode = wanted in this.#paths ? wanted : 'single';
    const { seconds } = await cpuOf([this.#processes.server.pid], async () => {
      for (let sent = 0; sent < count; sent++) {
        await this.#poster.call(mode, { ...this.#target, path: this.#paths[mode] });
        this.#expected += this.#target.users;
        await this.#clients.call('received', { total: this.#expected });
      }
    });
    return seconds;
  }

  close() {
    return this.#processes.close();
  }
}
