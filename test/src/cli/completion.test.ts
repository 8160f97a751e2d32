import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { delimiter, join } from 'node:path';
import { type TestContext, test } from 'node:test';
import { isDeepStrictEqual } from 'node:util';
import { startDaemon, temporaryFolder } from '../support/cli-daemon.js';
import { RunningCommand, repository } from '../support/command.js';
import { trunklineInProcess } from '../support/in-process-command.js';
import { requires } from '../support/requirements.js';

/**
 * Returns a function that runs a shell with `trunkline` in its PATH, in a directory with the completion script and a
 * sample file.
 */
async function shellWith(context: TestContext, shell: string) {
  const folder = temporaryFolder(context);
  const daemon = await startDaemon(context, {
    services: [{ code: 1001 }, { code: '2000-2999' }, { code: 4001, kind: 'queue', storage: 'memory' }],
  });
  mkdirSync(join(folder, 'bin'));
  symlinkSync(join(repository, 'cli', 'bin', 'trunkline.js'), join(folder, 'bin', 'trunkline'));
  writeFileSync(join(folder, 'shop.json'), '{}');
  const printed = trunklineInProcess(context, ['completion', shell]);
  assert.equal(await printed.exited, 0, printed.err);
  const script = join(folder, 'script');
  writeFileSync(script, printed.out);
  const env = {
    ...process.env,
    PATH: `${join(folder, 'bin')}${delimiter}${process.env.PATH}`,
    HOME: folder,
    TRUNKLINE_DISPATCHER: daemon.address,
  };
  return async (args: readonly string[]): Promise<string> => {
    const running = new RunningCommand(spawn(shell, args, { cwd: folder, env, stdio: ['ignore', 'pipe', 'pipe'] }));
    context.after(() => running.child.kill('SIGKILL'));
    assert.equal(await running.exited, 0, `${args.at(-1)}: ${running.err}`);
    assert.equal(running.err, '', args.at(-1));
    return running.out;
  };
}

/** Pairs of a command line and the expected completion of its last word. */
const cases: readonly (readonly [line: string, word: string])[] = [
  ['trunkline disp', 'dispatcher'],
  ['trunkline sub --ov', '--overflow'],
  ['trunkline sub 1', '1001'],
  ['trunkline consume 4', '4001'],
  ['trunkline completion fi', 'fish'],
  ['trunkline dispatcher --config sh', 'shop.json'],
  ['trunkline check sh', 'shop.json'],
];

/** Retries until the completion is correct, because on a busy machine the lookup of service codes can time out. */
async function completes<T>(ask: () => Promise<T>, expected: T, line: string): Promise<void> {
  let answer = await ask();
  for (let round = 0; round < 10 && !isDeepStrictEqual(answer, expected); round++) answer = await ask();
  assert.deepEqual(answer, expected, line);
}

test(
  'bash completes commands, options, fixed values, files, and codes of the running dispatcher',
  requires('bash'),
  async (context) => {
    const run = await shellWith(context, 'bash');
    const program = `source ./script
COMP_WORDS=($1)
[[ $1 == *' ' ]] && COMP_WORDS+=('')
COMP_CWORD=$((\${#COMP_WORDS[@]} - 1))
_trunkline trunkline
printf '%s\\n' "\${COMPREPLY[@]}"`;
    const ask = async (line: string) => (await run(['--norc', '-c', program, 'bash', line])).trim().split('\n');
    for (const [line, word] of cases) await completes(() => ask(line), [word], line);
    assert.deepEqual(await ask('trunkline completion '), ['bash', 'zsh', 'fish']);
    assert.deepEqual(await ask('trunkline dispatcher --config = sh'), ['shop.json']);
    assert.ok((await ask('trunkline provide 3001 -- ec')).includes('echo'));
  },
);

test('fish completes commands, options, fixed values, files and service codes', requires('fish'), async (context) => {
  const run = await shellWith(context, 'fish');
  const program = 'source ./script; complete -C $argv[1]';
  const ask = async (line: string) => (await run(['--no-config', '-c', program, line])).trim().split(/\t.*\n?|\n/)[0];
  for (const [line, word] of cases) await completes(() => ask(line), word, line);
});

test(
  'zsh completes commands, options, fixed values, files and service codes',
  requires('zsh', 'coreutils'),
  async (context) => {
    const run = await shellWith(context, 'zsh');
    // zsh only completes interactively, so the test sends keys to a shell in a pseudo-terminal and reads back the line.
    const program = `zmodload zsh/zpty
zpty shell zsh -f -i
zpty -w shell "autoload -Uz compinit; compinit -D -u; source ./script; zle -N report; bindkey '^X' report
report() { print -r -- \\"\\$BUFFER\\" > line.new; mv line.new line; BUFFER='' }"
for line in "$@"; do
  rm -f line
  zpty -w -n shell "$line"$'\\t\\x18'
  while [[ ! -s line ]]; do zpty -r -t shell output || sleep 0.02; done
  cat line
done
zpty -d shell`;
    const ask = async () => {
      const lines = await run(['-f', '-c', program, 'zsh', ...cases.map(([line]) => line)]);
      return lines
        .trim()
        .split('\n')
        .map((line) => line.replace(/[= ]$/, ''));
    };
    const whole = cases.map(([line, word]) => `${line.slice(0, line.lastIndexOf(' '))} ${word}`);
    await completes(ask, whole, 'all lines');
  },
);
