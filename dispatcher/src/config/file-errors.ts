/** Converts a file system error to a human-readable reason. */
export function describeFileError(error: unknown): string {
  const { code, message } = error as NodeJS.ErrnoException;
  const reasons: Readonly<Record<string, string>> = {
    ENOENT: 'the file does not exist',
    ENOTDIR: 'the file does not exist',
    EACCES: 'the file cannot be read (permission denied)',
    EPERM: 'the file cannot be read (operation not permitted)',
    EISDIR: 'the path is a directory, not a file',
  };
  return reasons[code ?? ''] ?? `the file cannot be read (${message})`;
}
