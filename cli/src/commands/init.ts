import { existsSync, readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { dirname, join, relative, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';
import type { Command, Input } from '../command.js';
import { Exit, Failure } from '../exit.js';
import { columns } from '../help.js';
import { installedOrigin, namedOrigin } from '../init/origin.js';
import { writeTemplate } from '../init/template.js';
import { writeNewFile } from '../new-file.js';
import { stdout } from '../output.js';

const starter = fileURLToPath(new URL('../../init/', import.meta.url));
/** Root of the installed `trunkline` package or of a clone of the repository, which have the same layout. */
const packageFolder = resolve(starter, '../..');
const SCHEMA = 'config/schema/trunkline.schema.json';

/** The files that `init` creates, each with a description. */
const files: readonly (readonly [name: string, purpose: string])[] = [
  ['trunkline.json', 'dispatcher configuration'],
  ['provide.mjs', 'a provider that sends a price every 100 ms'],
  ['subscribe.mjs', 'a subscriber that prints the prices'],
];

export const init: Command = {
  name: 'init',
  summary: 'create a starter configuration, provider and subscriber, or an application',
  operands: '[DIRECTORY]',
  count: { min: 0, max: 1 },
  options: {
    template: { value: 'NAME', choices: ['react'], help: 'create a complete application instead: react' },
    from: {
      value: 'ORIGIN',
      help: "the template's dependency on Trunkline: a tarball, git URL or folder (default: that of this command)",
    },
  },
  details: `Creates ${files.map(([name]) => name).join(', ')} in DIRECTORY (default: the current directory)
and prints how to run them. Existing files are not overwritten.

With --template react, it creates a TypeScript application with a contract, a backend and a React page. If one of
its files exists, nothing is written. See docs/tutorial.md.`,
  async run(input: Input): Promise<number> {
    const [directory = '.'] = input.operands;
    const [template, from] = [input.text('template'), input.text('from')];
    if (template === undefined && from !== undefined) throw new Failure(Exit.USAGE, '--from requires --template');
    const lines = template === undefined ? createStarter(directory) : createApplication(template, directory, from);
    stdout.lines(lines.join('\n'));
    return Exit.OK;
  },
};

const withoutCredentials = (origin: string): string => origin.replace(/(?<=https?:\/\/)[^/]*@/, '');

/** Writes a template, and returns the lines to print. */
function createApplication(template: string, directory: string, from: string | undefined): string[] {
  const origin = from === undefined ? installedOrigin(packageFolder) : namedOrigin(from);
  writeTemplate(template, directory, origin);
  const folder = resolve(directory);
  return [
    `Created an application in ${folder}`,
    `It gets Trunkline from ${withoutCredentials(origin)}`,
    '',
    folder === process.cwd() ? 'Next, run:' : `Next, in ${directory}, run:`,
    '',
    '  npm install',
    '  npm run dev',
  ];
}

/** Writes the files of plain `init`, and returns the lines to print. */
function createStarter(directory: string): string[] {
  const folder = resolve(directory);
  const rows = files.map(([name, purpose]): [string, string] => {
    const file = join(directory, name);
    const text = readFileSync(join(starter, name), 'utf8').replace(`../../${SCHEMA}`, schemaFrom(folder));
    return writeNewFile(file, text) ? [`wrote ${file}`, purpose] : [`kept ${file}`, 'already exists'];
  });
  const where = folder === process.cwd() ? '' : ` in ${directory}`;
  return [
    ...columns(rows),
    '',
    ...(findsPackage(folder) ? [] : installation(where)),
    `Next,${where === '' ? '' : `${where},`} run each command in a separate terminal:`,
    '',
    '  npx trunkline dispatcher',
    '  node provide.mjs',
    '  node subscribe.mjs',
    '',
    'The console is then at the link that the dispatcher prints.',
  ];
}

/** Returns the lines that say how to install the package. npm cannot install it from another project's `node_modules`. */
function installation(where: string): string[] {
  try {
    const origin = withoutCredentials(installedOrigin(packageFolder)).replace(/^file:/, '');
    const word = /^[\w@+=:./#-]+$/.test(origin) ? origin : `"${origin}"`;
    return [`First, install the package${where}:`, '', `  npm install ${word}`, ''];
  } catch (error) {
    if (!(error instanceof Failure)) throw error;
    return [
      `First, install the package${where}, with its tarball, git URL or folder as ORIGIN:`,
      '',
      '  npm install ORIGIN',
      '',
    ];
  }
}

/** Whether the `trunkline` package can be imported from this directory. */
function findsPackage(folder: string): boolean {
  try {
    createRequire(join(folder, 'provide.mjs')).resolve('trunkline/publisher');
    return true;
  } catch {
    return false;
  }
}

/**
 * Returns the relative path from a configuration file to its JSON schema. A path through `node_modules` is preferred
 * because it is portable. Inside a clone of the repository, the clone's schema is used.
 */
function schemaFrom(folder: string): string {
  const parents = parentsOf(folder);
  const installed = (parent: string): string => join(parent, 'node_modules', 'trunkline', SCHEMA);
  const cloned = parents.includes(packageFolder) ? join(packageFolder, SCHEMA) : installed(folder);
  const schema = parents.map(installed).find((path) => existsSync(path)) ?? cloned;
  const path = relative(folder, schema).replaceAll('\\', '/');
  return path.startsWith('.') ? path : `./${path}`;
}

/** Returns a directory and all its ancestors, nearest first. */
function parentsOf(folder: string): string[] {
  const parent = dirname(folder);
  return parent === folder ? [folder] : [folder, ...parentsOf(parent)];
}
