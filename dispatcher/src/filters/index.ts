export { MAX_NESTED_MACROS } from './calls.js';
export type { MistypedClaim } from './claim-types.js';
export { ClaimsTemplate } from './claims-template.js';
export { Condition } from './condition.js';
export {
  DEFAULT_MAX_FILTER_LENGTH,
  Filter,
  FilterCompiler,
  type FilterCompilerOptions,
  type FilterInput,
  type IndexedEquality,
  MAX_FILTER_STEPS,
  type Predicate,
} from './filter.js';
export { FilterIndex } from './filter-index.js';
export { compileJoined, joinFilters } from './join.js';
export { parseJsonBody } from './json-body.js';
export type { TypeKind } from './types.js';
