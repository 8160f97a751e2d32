/// <reference lib="esnext.disposable" preserve="true" />

// The public declarations use a few global types that otherwise require `lib` "dom", `lib` "esnext.disposable" or
// `@types/node`. Declaring them here lets applications compile without those. If the types already exist, the
// declarations merge.
declare global {
  interface AbortSignal {
    readonly aborted: boolean;
  }
  interface URL {
    href: string;
  }
}

export {};
