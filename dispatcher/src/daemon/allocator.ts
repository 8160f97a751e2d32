/** Null where the allocator cannot be trimmed. Loaded on first use, because most processes never near their limit. */
let trim: (() => void) | null | undefined;

/** Returns the free pages of glibc's allocator to the operating system. By itself, it returns only the end of a heap. */
export function trimAllocator(): void {
  if (trim === undefined) trim = loadTrim();
  trim?.();
}

function loadTrim(): (() => void) | null {
  const { emitWarning } = process;
  // Loading `node:ffi` warns that it is experimental, which an operator cannot act on.
  process.emitWarning = () => {};
  try {
    const { dlopen } = process.getBuiltinModule('node:ffi');
    const { functions } = dlopen(null, { malloc_trim: { arguments: ['u64'], return: 'i32' } });
    return () => void functions.malloc_trim(0n);
  } catch {
    // The C library is not glibc, or `node:ffi` is disabled or not permitted.
    return null;
  } finally {
    process.emitWarning = emitWarning;
  }
}
