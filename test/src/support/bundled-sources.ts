// A dispatcher in the test process runs from the separate modules, and so would its sources process. Importing this
// module makes it start the bundled program instead, as an installed dispatcher does, which saves 0.4 s per start.
import childProcess, { type ForkOptions } from 'node:child_process';
import { syncBuiltinESMExports } from 'node:module';

const separate = new URL('../../../dispatcher/dist/sources/process/main.js', import.meta.url);
const bundled = new URL('../../../lib/sources-process.js', import.meta.url);
const { fork } = childProcess;

// Coverage applies to the separate modules.
if (process.env.NODE_V8_COVERAGE === undefined) {
  childProcess.fork = ((program: string | URL, ...rest: [ForkOptions]) =>
    fork(String(program) === separate.href ? bundled : program, ...rest)) as typeof fork;
  syncBuiltinESMExports();
}
