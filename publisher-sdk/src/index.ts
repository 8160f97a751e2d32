export { DataMessage, type ErrorCode, TrunklineError } from '@trunkline/proto';
export {
  type ConnectCurve,
  type ConnectOptions,
  type ConnectTarget,
  collectGarbageEarly,
} from '@trunkline/proto/connect';
export { type BindOptions, bind } from './bind.js';
export { connect } from './connect.js';
export {
  type Codes,
  type EndOptions,
  type Handler,
  type HostOptions,
  MAX_UNCONFIRMED,
  type OfferOptions,
  type Provided,
  type ProvidedTable,
  Provider,
  type ProviderEvents,
  type ProviderOptions,
  type ProviderState,
  PublishManyError,
  type PublishMessage,
  type PublishOptions,
  type Reply,
  type RespondOptions,
  type RowKey,
  type RowOptions,
  response,
  type StreamResponse,
  type Subscription,
  type TableHandler,
  type TypedHandler,
  type TypedProvider,
  type TypedSubscription,
} from './core.js';
