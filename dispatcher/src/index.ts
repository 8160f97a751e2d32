export { hashPassword } from './access/credentials/password-hash.js';
export type { Overview } from './admin/views/overview.js';
export type { Trouble } from './admin/views/problems.js';
export {
  type AccessInput,
  type AmqpInput,
  builtInReturnHandlers,
  builtInSendHandlers,
  type CheckedFile,
  type ClusterInput,
  type CodesInput,
  ConfigurationError,
  type ConfigurationInput,
  type ConfigurationProblem,
  type CurveInput,
  checkFiles,
  closest,
  configurationSchema,
  formatChecks,
  formatProblem,
  type HttpInput,
  type KeepInput,
  type LimitsInput,
  type ListenInput,
  type LoadedConfiguration,
  type LogLevel,
  type ModuleInput,
  type ModulesInput,
  maxFileBytes,
  type ProviderInput,
  parseConfiguration,
  type QueueOptionsInput,
  queueOptionDefaults,
  type RecordInput,
  type RoleInput,
  type RuleOptions,
  rateDefaults,
  readConfiguration,
  readQueueOptions,
  type ServiceInput,
  type ServiceOptions,
  type ServiceOptionsInput,
  type ServiceSourceInput,
  type SessionInput,
  type SizeInput,
  type SourceInput,
  SourcesFile,
  serviceDefaults,
  sessionDefaults,
  type VirtualHostInput,
} from './config/index.js';
export type { CommandConfiguration, ContractConfiguration, EmbeddedConfiguration } from './config/origin.js';
export { accessFromDefinitions } from './config/rabbitmq-users.js';
export { type ContractOptions, Daemon, type DaemonOptions, type EmbeddedOptions } from './daemon/daemon.js';
export { createLog, type DaemonLog } from './daemon/log.js';
export { runDaemon } from './daemon/run-daemon.js';
export { TrialRecords } from './daemon/trial-records.js';
export { Dispatcher, type DispatcherOptions, type ReloadReport, type StopReport } from './dispatcher.js';
export {
  Condition,
  DEFAULT_MAX_FILTER_LENGTH,
  Filter,
  FilterCompiler,
  type FilterCompilerOptions,
  FilterIndex,
  type FilterInput,
  type IndexedEquality,
  joinFilters,
  MAX_FILTER_STEPS,
  MAX_NESTED_MACROS,
  type Predicate,
  parseJsonBody,
  type TypeKind,
} from './filters/index.js';
export type { LaneMessage } from './handlers/adapter/lane-message.js';
export { type MessageLane, type ReturnHandlerSettings, returnHandler } from './handlers/adapter/return-handler.js';
export type {
  ApplicationContext,
  ApplicationHandler,
  ApplicationMessage,
  Handlers,
  LaneDelivery,
  LaneMember,
  LaneView,
  ProbeListener,
  ProviderView,
  RequestView,
  ReturnHandler,
  ReturnOptions,
  SendHandler,
} from './handlers/handlers.js';
export { loadHandlers } from './handlers/load-handlers.js';
export {
  AMQP_FORM,
  type Confirm,
  type DeadLetter,
  Declaration,
  type DeclaredBy,
  type DeliveryTerms,
  deliveryCopy,
  type Group,
  type GroupRules,
  type GroupStart,
  isAmqpForm,
  type Member,
  type MemberPort,
  type MemberTerms,
  type MessageFilter,
  MIB,
  type NativeReader,
  nativeCopy,
  Publisher,
  type PublishRefusal,
  type Queue,
  type QueueDeclaration,
  type QueueEntry,
  type QueueName,
  type QueueOptions,
  type QueueState,
  Queues,
  type QueuesListener,
  type QueuesOptions,
  queueDefaults,
  type Range,
  Ranges,
  type Run,
  SharedConfirm,
} from './queues/index.js';
export type {
  AmqpDefinition,
  AmqpTlsDefinition,
  ClusterDefinition,
  Configuration,
  ConfiguredQueue,
  CurveDefinition,
  HttpDefinition,
  ListenDefinition,
  ModuleReference,
  TlsDefinition,
} from './routing/configuration.js';
export {
  type ConfigurationDiff,
  changedFields,
  diffConfigurations,
  diffTables,
  keptAmqp,
  keptCurve,
  keptListen,
  type ServiceChange,
  type TableDiff,
} from './routing/configuration-diff.js';
export { ForwardingTable } from './routing/forwarding-table.js';
export {
  type Keep,
  type Overflow,
  overflows,
  type RecordDefinition,
  type ServiceDefinition,
} from './routing/service.js';
export type { SourceDefinition, SourceServiceDefinition, SourcesDefinition } from './sources/definitions.js';
export type { CommandServiceDefinition } from './sources/kinds/command.js';
export type { HttpServiceDefinition, HttpSourceDefinition } from './sources/kinds/http.js';
export type { MessageMatch } from './sources/kinds/values.js';
export type { WebSocketServiceDefinition, WebSocketSourceDefinition } from './sources/kinds/websocket.js';
export type { SourceHooks, SourceModuleContext } from './sources/module.js';
export type { FromSourcesProcess, ToSourcesProcess } from './sources/supervisor.js';
