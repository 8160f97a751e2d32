/** The exports that do not depend on Node.js. The caller supplies the provider's connection or transport. */

export type { CallHandler, ProvidedCall } from './call.js';
export type { LenientSubscription, LenientTable, LenientTypedSubscription } from './lenient-handlers.js';
export type { OfferOptions } from './open-provider.js';
export type { ProvidedTable, RowKey, RowOptions, TableHandler } from './provided-table.js';
export {
  type HostOptions,
  type Provided,
  Provider,
  type ProviderEvents,
  type ProviderOptions,
  type ProviderState,
} from './provider.js';
export type { Reply } from './provider-session.js';
export { PublishManyError, type PublishMessage } from './publish-many.js';
export type { PublishOptions } from './publish-options.js';
export { MAX_UNCONFIRMED } from './publishing.js';
export { type PushOptions, type PushResult, push } from './push.js';
export type { KeyOfRow, ProvidedQuery, QueryHandler, QueryOptions } from './queries/query-types.js';
export type { Codes } from './registrations.js';
export { response, type StreamResponse } from './response.js';
export type { StopOptions } from './stopping.js';
export type { EndOptions, Handler, RespondOptions, Subscription } from './subscription.js';
export type { TypedCallHandler, TypedHandler, TypedProvider, TypedSubscription } from './typed-provider.js';
