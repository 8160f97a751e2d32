// The public names, and the parts of the engine that the command line, the console and the tests use.

export { hashPassword } from './access/credentials/password-hash.js';
export type { Overview } from './admin/views/overview.js';
export type { Trouble } from './admin/views/problems.js';
export {
  checkFiles,
  configurationSchema,
  formatChecks,
  formatProblem,
  parseConfiguration,
  type QueueOptionsInput,
  queueOptionDefaults,
  rateDefaults,
  readConfiguration,
  readQueueOptions,
  type ServiceInput,
  SourcesFile,
  serviceDefaults,
  sessionDefaults,
} from './config/index.js';
export { accessFromDefinitions } from './config/rabbitmq-users.js';
export { createLog } from './daemon/log.js';
export { TrialRecords } from './daemon/trial-records.js';
export { Filter, FilterCompiler, FilterIndex, type FilterInput, parseJsonBody } from './filters/index.js';
export type { Handlers } from './handlers/handlers.js';
export * from './index.js';
export {
  AMQP_FORM,
  type Confirm,
  type DeadLetter,
  type DeliveryTerms,
  deliveryCopy,
  type Group,
  type GroupRules,
  type Member,
  type MemberPort,
  type MemberTerms,
  type MessageFilter,
  type NativeReader,
  type PublishRefusal,
  type Queue,
  type QueueOptions,
  Queues,
  queueDefaults,
  type Range,
  SharedConfirm,
} from './queues/index.js';
export type { ClusterDefinition, Configuration, ConfiguredQueue } from './routing/configuration.js';
export { changedFields, diffConfigurations, diffTables, keptCurve } from './routing/configuration-diff.js';
export { ForwardingTable } from './routing/forwarding-table.js';
export type { Keep, Overflow, ServiceDefinition } from './routing/service.js';
export type { SourcesDefinition } from './sources/definitions.js';
export type { HttpServiceDefinition, HttpSourceDefinition } from './sources/kinds/http.js';
