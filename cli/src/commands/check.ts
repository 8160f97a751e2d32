import type { Command, Input } from '../command.js';
import { Exit } from '../exit.js';
import { stdout } from '../output.js';
import { defaultFile } from './dispatcher.js';

export const check: Command = {
  name: 'check',
  summary: 'validate configuration files without starting a dispatcher',
  operands: '[FILE…]',
  count: { min: 0, max: Number.POSITIVE_INFINITY },
  options: {
    production: { help: 'also fail for each finding of the production checklist that the file does not acknowledge' },
    'without-secrets': { help: 'only warn about placeholders whose variable or file is not available in this shell' },
    json: {
      help: 'print an array of {"file", "problems", "warnings"}; each entry is {"path", "message", "line", "column"}',
    },
  },
  details: `FILE defaults to trunkline.json or trunkline.jsonc in the current directory.
Prints one line per problem, as FILE:LINE:COLUMN: PATH: message. Exits with 0 if all files are valid, otherwise 2.
Unless a dispatcher is using the data directory, also checks that starting with the file deletes no stored message.
Settings that are valid but probably unintended produce a warning, which does not affect the exit code.`,
  async run(input: Input): Promise<number> {
    const files = input.operands.length > 0 ? input.operands : [defaultFile('check requires FILE')];
    const { checkFiles, formatChecks } = await import('@trunkline/dispatcher/internal/config');
    const checked = await checkFiles(files, input.flag('without-secrets'), input.flag('production'));
    if (input.flag('json')) stdout.json(JSON.stringify(checked));
    else for (const line of formatChecks(checked)) stdout.lines(line);
    if (checked.some(({ problems }) => problems.length > 0)) return Exit.USAGE;
    if (!input.flag('json'))
      for (const file of files)
        stdout.line(`${file} is valid${input.flag('production') ? ', and has no open production finding' : ''}`);
    return Exit.OK;
  },
};
