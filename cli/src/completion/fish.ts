import type { CommandGroup } from '../help.js';
import { codesCommand, operandsOf, type Values, valuesOf } from './values.js';

export function fish(groups: readonly CommandGroup[]): string {
  const lines = groups.flatMap((group) =>
    group.entries.flatMap((entry) => {
      const { name, summary, options } = entry.command;
      const seen = `-n '__fish_seen_subcommand_from ${name}'`;
      return [
        `complete -c trunkline -n __fish_use_subcommand -a ${name} -d ${quoted(summary)}`,
        ...argumentsOf(operandsOf(entry, group)).map((values) => `complete -c trunkline ${seen} ${values}`),
        ...Object.entries(options).map(([option, description]) =>
          [
            `complete -c trunkline ${seen} -l ${option} -d ${quoted(description.help)}`,
            ...(description.value === undefined ? [] : ['-x']),
            ...argumentsOf(valuesOf(description)),
          ].join(' '),
        ),
        `complete -c trunkline ${seen} -s h -l help -d 'show the help'`,
      ];
    }),
  );
  return `# Trunkline completion for fish: trunkline completion fish | source
function __trunkline_codes
    ${codesCommand('trunkline', '$argv[1]')}
end
complete -c trunkline -f
${lines.join('\n')}
`;
}

function argumentsOf(values: Values | undefined): string[] {
  if (values === undefined) return [];
  if (values === 'files') return [`-a '(__fish_complete_path (commandline -ct))'`];
  if (values === 'directories') return [`-a '(__fish_complete_directories (commandline -ct))'`];
  return [`-a ${typeof values === 'string' ? `'(__trunkline_codes ${values})'` : quoted(values.join(' '))}`];
}

function quoted(text: string): string {
  return `'${text.replaceAll(/['\\]/g, '\\$&')}'`;
}
