'use client';
// Entry point for Server Components. `#contract-react` selects the same build as the application's client components.
export {
  isOutcomeUnknown,
  keepPreviousData,
  TrunklineError,
  TrunklineProvider,
  useCall,
  useClient,
  useCommand,
  useEvents,
  useTable,
  useValue,
  ValidationError,
} from '#contract-react';
