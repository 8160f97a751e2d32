export { call, command, defineContract, events, type OrderedQueue, push, queue, table, value } from './definitions.js';
export type { Schema } from './schema.js';
export type { BodyOf, Contract, Kind, ParamsOf, Service } from './service.js';
