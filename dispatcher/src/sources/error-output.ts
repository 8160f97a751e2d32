/** @limit Logged line of a command's standard error | {count} characters | Truncated */
const MAX_LINE = 4096;

/** Passes on the lines of a process's standard error that are not blank, without secrets. Never rejects. */
export async function readErrorOutput(
  stderr: AsyncIterable<Uint8Array>,
  redact: (text: string) => string,
  onLine: (text: string) => void,
): Promise<void> {
  const decoder = new TextDecoder();
  const write = (line: string) => {
    const text = redact(line).slice(0, MAX_LINE);
    if (text.trim() !== '') onLine(text);
  };
  let rest = '';
  try {
    for await (const chunk of stderr) {
      const lines = (rest + decoder.decode(chunk, { stream: true })).split('\n');
      // Keep more than is logged, so that a secret that spans the limit is still recognized.
      rest = lines.pop()!.slice(0, 4 * MAX_LINE);
      for (const line of lines) write(line);
    }
  } catch {
    // The output of a process that has been stopped can fail.
  }
  write(rest);
}
