import { dictionary, section } from '../containers.js';
import type { Out, Schema } from '../option.js';
import { patterns } from '../units.js';
import { path, plain } from '../values.js';

export const builtInSendHandlers: readonly string[] = ['failover', 'roundRobin', 'hash', 'all'];
/** The built-in send handlers whose names a module may take, because released configurations do. */
export const replaceableSendHandlers: readonly string[] = ['leastLoaded'];
export const builtInReturnHandlers: readonly string[] = ['broadcast', 'group', 'latest'];

const module = section('A handler module.', {
  path: path('Path of the ES module.').required(),
  options: plain<unknown>('Any JSON value, passed to the module unchanged.').with({ default: {} }),
});

const NAMES = { title: 'a name: a letter, then letters, digits, "_", "." or "-"', pattern: patterns.moduleName };

const modules = (text: string, names: Schema = NAMES) =>
  dictionary(text, module, names)
    .default({})
    .convert((entries): readonly ModuleReference[] =>
      Object.entries(entries).map(([name, { path, options = {} }]) => ({ name, path, options })),
    );

export const modulesSection = section('[Custom handlers](configuration.md#modules), by the names that services use.', {
  sendHandlers: modules('Custom send handlers, by name. A send handler selects the providers for a request.'),
  returnHandlers: modules('Custom return handlers, by name. A return handler selects the subscribers for a response.'),
  onProbe: modules('Modules that are notified of stream probes and their replies, by name.'),
  messageTypes: modules('Handlers for application message types, by type (`"128"` to `"255"`).', {
    title: 'a message type from "128" to "255"',
    pattern: patterns.messageType,
  }).convert((all): readonly (ModuleReference & { readonly type: number })[] =>
    all.map((one) => ({ ...one, type: Number(one.name) })),
  ),
})
  .orDefaults()
  .restart('always');

/** A handler module, with the name under which the configuration refers to it. */
export type ModuleReference = Required<Out<typeof module>> & { readonly name: string };
