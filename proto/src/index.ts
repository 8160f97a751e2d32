// The public entry point: the names in the manual, and the types that those need.

export { type ErrorCode, isOutcomeUnknown, TrunklineError, type ValidationIssue } from './errors.js';
export type * from './globals.js';
export type { Lenient } from './lenient.js';
export type { Link, LinkEvents, Listener, Log, Transport } from './ports.js';
export type { BodyOf, CodeOf, Opened, ParamsOf, ServiceType, ServiceTypes } from './service-types.js';
export { Connection, type ConnectionState } from './sessions/connection.js';
export type { SessionLimits, WaitingEvent } from './sessions/session-types.js';
export { bodyStart } from './wire/header.js';
export { DataMessage } from './wire/message.js';
export type { Attributes, AttributeValue, Meta } from './wire/meta.js';
export { decodeParams, encodeParams } from './wire/params.js';
