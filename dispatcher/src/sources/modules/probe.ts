import { fork } from 'node:child_process';
import { basename } from 'node:path';
import { type ModuleCode, WRONG_EXPORT } from '../module-code.js';

/** @limit Time to load a module | {ms} | The module counts as broken. */
const LOAD_LIMIT = 30_000;
/** Maximum number of modules that are tested at once. */
const MAX_PROCESSES = 8;
/** Maximum length of the error output that is searched for a position, in characters. */
const MAX_OUTPUT = 64 * 1024;

interface Failure {
  readonly problem: string;
  /** Whether the module fails on every machine, whatever its packages and variables. */
  readonly isInvalid?: boolean;
}

export type ProbeResult = { readonly code: ModuleCode } | Failure;

let running = 0;
const waiting: (() => void)[] = [];

/**
 * Loads a module in a new process, where it meets no cache of Node.js and can neither crash nor block the caller. Does
 * not call the module's function. Never rejects.
 */
export async function probeModule(path: string, signal: AbortSignal): Promise<ProbeResult> {
  if (running < MAX_PROCESSES) running++;
  else await new Promise<void>((resolve) => waiting.push(resolve));
  try {
    signal.throwIfAborted();
    return await runProbe(path, signal);
  } catch (error) {
    return { problem: `no process could test it: ${(error as Error).message}` };
  } finally {
    const next = waiting.shift();
    if (next === undefined) running--;
    else next();
  }
}

function runProbe(path: string, signal: AbortSignal): Promise<ProbeResult> {
  const child = fork(new URL('../process/modules/probe-main.js', import.meta.url), [path, String(2 * LOAD_LIMIT)], {
    execArgv: [],
    stdio: ['ignore', 'ignore', 'pipe', 'ipc'],
    killSignal: 'SIGKILL',
    signal,
  });
  const { promise, resolve, reject } = Promise.withResolvers<ProbeResult>();
  let problem: string | undefined;
  let output = '';
  const fail = (otherwise: string) => {
    const position = positionIn(output);
    resolve({ problem: (problem ?? otherwise) + position, isInvalid: position !== '' || problem === WRONG_EXPORT });
  };
  const timer = setTimeout(() => fail(`it did not load within ${LOAD_LIMIT / 1000} s`), LOAD_LIMIT);
  child.on('error', reject);
  child.on('close', (code, killed) => fail(`it did not finish loading (${killed ?? `exit code ${code}`})`));
  // The module can send messages too.
  child.on('message', (message: { readonly code?: ModuleCode; readonly problem?: string } | null) => {
    if (message?.code?.files !== undefined) resolve({ code: message.code });
    else problem ??= message?.problem;
  });
  child.stderr?.setEncoding('utf8').on('data', (text: string) => {
    if (output.length < MAX_OUTPUT) output += text;
  });
  return promise.finally(() => {
    clearTimeout(timer);
    child.kill('SIGKILL');
    child.stderr?.destroy();
  });
}

/** Returns the file and line of a syntax error, which its message lacks. */
function positionIn(output: string): string {
  const position = /^SyntaxError/m.test(output) ? /^(file:\/)?\/.*:\d+$/m.exec(output)?.[0] : undefined;
  return position === undefined ? '' : ` (${basename(position)})`;
}
