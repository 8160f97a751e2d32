import { Worker } from './processes.mjs';
import { loadSystem } from './system.mjs';

/** A server and the client processes that a scenario starts for it. `close` stops all of these processes. */
export class ProcessGroup {
  #workers = [];
  #adopted = [];

  constructor(system, server) {
    this.system = system;
    this.server = server;
  }

  static async open(systemName) {
    const system = await loadSystem(systemName);
    return new ProcessGroup(system, await system.start());
  }

  static async with(systemName, action) {
    const processes = await ProcessGroup.open(systemName);
    try {
      return await action(processes);
    } finally {
      await processes.close();
    }
  }

  get url() {
    return this.server.url;
  }

  async provider(options) {
    const worker = this.worker('provider');
    await worker.call('provide', { url: this.url, ...options });
    return worker;
  }

  async subscriber(options) {
    const worker = this.worker('subscriber');
    await worker.call('open', { url: this.url, ...options });
    return worker;
  }

  /** Registers a setup to be closed together with this process group. */
  adopt(setup) {
    this.#adopted.push(setup);
  }

  worker(role) {
    const worker = new Worker(role);
    this.#workers.push(worker);
    return worker;
  }

  async close() {
    await Promise.all(this.#adopted.map((setup) => setup.close()));
    await Promise.all(this.#workers.map((worker) => worker.stop()));
    await this.server.stop();
  }
}
