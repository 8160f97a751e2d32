// The public entry point: the names in the manual, and the types that those need.

export {
  ConfigurationError,
  type ConfigurationInput,
  type ConfigurationProblem,
  type ServiceSourceInput,
  type SourceInput,
} from './config/index.js';
export type { CommandConfiguration, ContractConfiguration, EmbeddedConfiguration } from './config/origin.js';
export { type ContractOptions, Daemon, type DaemonOptions, type EmbeddedOptions } from './daemon/daemon.js';
export type { DaemonLog } from './daemon/log.js';
export { runDaemon } from './daemon/run-daemon.js';
export { Dispatcher, type ReloadReport, type StopReport } from './dispatcher.js';
export type { LaneMessage } from './handlers/adapter/lane-message.js';
export { type MessageLane, type ReturnHandlerSettings, returnHandler } from './handlers/adapter/return-handler.js';
export type {
  ApplicationContext,
  ApplicationHandler,
  ApplicationMessage,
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
export type { ConfigurationDiff, ServiceChange, TableDiff } from './routing/configuration-diff.js';
export type { SourceHooks, SourceModuleContext } from './sources/module.js';
