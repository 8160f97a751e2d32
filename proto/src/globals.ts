/// <reference lib="esnext.disposable" preserve="true" />

// Minimal declarations of the global types that the public API uses. They let applications compile without
// `@types/node` and without the "dom" and "esnext.disposable" libraries. If an application has the full types,
// TypeScript merges both declarations.
declare global {
  interface AbortSignal {
    readonly aborted: boolean;
  }
  interface URL {
    href: string;
  }
}

export {};
