export { closest } from '@trunkline/proto';
export { type CheckedFile, checkFiles, formatChecks } from './check.js';
export type {
  AccessInput,
  AmqpInput,
  ClusterInput,
  CodesInput,
  ConfigurationInput,
  CurveInput,
  HttpInput,
  KeepInput,
  LimitsInput,
  ListenInput,
  LogLevel,
  ModuleInput,
  ModulesInput,
  ProviderInput,
  QueueOptionsInput,
  RecordInput,
  RoleInput,
  ServiceInput,
  ServiceOptions,
  ServiceOptionsInput,
  SessionInput,
  SizeInput,
  VirtualHostInput,
} from './input.js';
export {
  builtInReturnHandlers,
  builtInSendHandlers,
  queueOptionDefaults,
  rateDefaults,
  serviceDefaults,
  sessionDefaults,
} from './input.js';
export { type LoadedConfiguration, maxFileBytes, parseConfiguration, readConfiguration } from './load.js';
export { ConfigurationError, type ConfigurationProblem, formatProblem } from './problems.js';
export { readQueueOptions } from './queue-options.js';
export type { RuleOptions } from './rules.js';
export { configurationSchema } from './schema.js';
export type { ServiceSourceInput, SourceInput } from './source-input.js';
export { SourcesFile } from './sources-file.js';
