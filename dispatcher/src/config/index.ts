export { closest } from '@trunkline/proto/internal';
export {
  type AccessInput,
  type CodesInput,
  type RoleInput,
  rateDefaults,
  type VirtualHostInput,
} from '../options/tables/access.js';
export type { AmqpInput } from '../options/tables/amqp.js';
export type { ClusterInput } from '../options/tables/cluster.js';
export {
  builtInReturnHandlers,
  builtInSendHandlers,
  type ModuleInput,
  type ModulesInput,
} from '../options/tables/handlers.js';
export type { HttpInput } from '../options/tables/http.js';
export { type SessionInput, sessionDefaults } from '../options/tables/peers.js';
export { type QueueOptionsInput, queueOptionDefaults } from '../options/tables/queues.js';
export {
  type KeepInput,
  type LimitsInput,
  type ProviderInput,
  type RecordInput,
  type ServiceOptionsInput,
  serviceDefaults,
} from '../options/tables/streams.js';
export type { CurveInput, ListenInput, LogLevel } from '../options/tables/top-level.js';
export type { SizeInput } from '../options/units.js';
export type { ServiceSourceInput, SourceInput } from '../sources/schema.js';
export { type CheckedFile, checkFiles, formatChecks } from './check.js';
export { type LoadedConfiguration, maxFileBytes, parseConfiguration, readConfiguration } from './load.js';
export { ConfigurationError, type ConfigurationProblem, formatProblem } from './problems.js';
export { readQueueOptions } from './queue-options.js';
export type { RuleOptions } from './rules.js';
export { type ConfigurationInput, configurationSchema, type ServiceInput } from './schema.js';
export { SourcesFile } from './sources-file.js';
