export type { MistypedClaim } from './claim-types.js';
export { ClaimsTemplate } from './claims-template.js';
export { Condition } from './condition.js';
export {
  Filter,
  FilterCompiler,
  type FilterInput,
  MAX_FILTER_STEPS,
} from './filter.js';
export { FilterIndex } from './filter-index.js';
export { compileJoined, joinFilters } from './join.js';
export { parseJsonBody } from './json-body.js';
export type { TypeKind } from './types.js';
