'use client';
// Entry point for Server Components. A framework bundles this very file for the browser and for server rendering, and
// `#react` then selects the same build as in the application's own client components, which keeps a single context.
export {
  keepPreviousData,
  TrunklineProvider,
  typedHooks,
  typedUseCall,
  useCall,
  useClient,
  useCommand,
  useEvents,
  useTable,
  useValue,
} from '#react';
