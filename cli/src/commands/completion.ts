import { type Command, checkChoice, type Input } from '../command.js';
import { bash } from '../completion/bash.js';
import { fish } from '../completion/fish.js';
import { zsh } from '../completion/zsh.js';
import { Exit } from '../exit.js';
import type { CommandGroup } from '../help.js';
import { stdout } from '../output.js';

const shells: Readonly<Record<string, (groups: readonly CommandGroup[]) => string>> = { bash, zsh, fish };

export const completion: Command = {
  name: 'completion',
  summary: 'print a shell completion script',
  operands: Object.keys(shells).join('|'),
  count: { min: 1, max: 1 },
  options: {},
  details: `To enable completion permanently, add the line for your shell to its startup file:
  bash  ~/.bashrc                    source <(trunkline completion bash)
  zsh   ~/.zshrc, after compinit     source <(trunkline completion zsh)
  fish  ~/.config/fish/config.fish   trunkline completion fish | source
The script completes commands, options, files, fixed values and the service codes of the running dispatcher.
\`trunkline\` must be in the PATH, because completion does not work through npx.`,
  async run({ operands: [shell] }: Input): Promise<number> {
    checkChoice('the shell', Object.keys(shells), shell!);
    // Imported lazily, because the command table itself imports this module.
    const { groups } = await import('./index.js');
    stdout.write(shells[shell!]!(groups));
    return Exit.OK;
  },
};
