import type { SourceHooks, SourceModuleContext } from '../../module.js';
import { type ModuleDefinition, WRONG_EXPORT } from '../../module-code.js';
import { insideModule, type OnFault, outsideModule, watchModule } from './faults.js';
import { urlToImport } from './import-module.js';

type Factory = (context: SourceModuleContext) => SourceHooks | Promise<SourceHooks>;

/** The result of one call of a module's function. */
export class ModuleInstance {
  hooks: SourceHooks = {};
  /** An error that no hook has thrown, such as an unhandled rejection. The state of the instance is then unknown. */
  fault: { readonly error: unknown } | undefined = undefined;

  constructor(
    private readonly context: SourceModuleContext,
    private readonly report: OnFault,
  ) {}

  async start(module: ModuleDefinition): Promise<void> {
    const url = urlToImport(module);
    watchModule(url, this.onFault);
    this.hooks = await this.run(async () => {
      const loaded = (await import(url)) as { default?: Factory };
      if (typeof loaded.default !== 'function') throw new Error(WRONG_EXPORT);
      return (await loaded.default(detached(this.context))) ?? {};
    });
  }

  run<T>(task: () => T): T {
    return insideModule(this.onFault, task);
  }

  private readonly onFault = (error: unknown): void => {
    this.fault ??= { error };
    this.report(error);
  };
}

function detached(context: SourceModuleContext): SourceModuleContext {
  return {
    options: context.options,
    state: context.state,
    // The promise of this function belongs to the module, so that its rejection is traced if the module ignores it.
    fetch: async (url, init) => outsideModule(() => context.fetch(url, init)),
    send: (message) => outsideModule(() => context.send(message)),
    pause: (ms) => outsideModule(() => context.pause(ms)),
    refuse: (topic, message) => outsideModule(() => context.refuse(topic, message)),
    gap: (topic) => outsideModule(() => context.gap(topic)),
    hide: context.hide,
  };
}
