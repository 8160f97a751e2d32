import type { CommandGroup } from '../help.js';
import { codesCommand, operandsOf, type Values, valuesOf } from './values.js';

/** Generates the bash completion script. The script is compatible with bash 3.2, which ships with macOS. */
export function bash(groups: readonly CommandGroup[]): string {
  const names = groups.flatMap(({ entries }) => entries.map(({ command }) => command.name));
  const commands = groups.flatMap((group) =>
    group.entries.map((entry) => {
      const options = Object.keys(entry.command.options).map((option) => `--${option}`);
      return `    ${entry.command.name}) options='${[...options, '--help'].join(' ')}' offer='${offer(operandsOf(entry, group))}' ;;`;
    }),
  );
  const values = groups.flatMap(({ entries }) =>
    entries.flatMap(({ command: { name, options } }) =>
      Object.entries(options)
        .filter(([, option]) => option.value !== undefined)
        .map(([option, description]) => `    '${name} --${option}') offer='${offer(valuesOf(description))}' ;;`),
    ),
  );
  return `# Trunkline completion for bash: source <(trunkline completion bash)
_trunkline() {
  local word=\${COMP_WORDS[COMP_CWORD]} before=\${COMP_WORDS[COMP_CWORD - 1]} command=\${COMP_WORDS[1]}
  local options='' offer='' IFS=$' \\t\\n' index
  COMPREPLY=()
  if [ "$COMP_CWORD" -eq 1 ]; then
    COMPREPLY=($(compgen -W '${names.join(' ')} help --help --version' -- "$word"))
    return
  fi
  # The arguments after -- form a separate command line.
  for ((index = 2; index < COMP_CWORD; index++)); do
    if [ "\${COMP_WORDS[index]}" = -- ]; then
      COMPREPLY=($(compgen -c -f -- "$word"))
      return
    fi
  done
  # Bash splits --option=value into three words.
  if [ "$word" = = ]; then
    word=''
  elif [ "$before" = = ]; then
    before=\${COMP_WORDS[COMP_CWORD - 2]}
  fi
  case $command in
    help) offer='words ${names.join(' ')}' ;;
${commands.join('\n')}
  esac
  case "$command $before" in
${values.join('\n')}
    *) case $word in -*) offer="words $options" ;; esac ;;
  esac
  case $offer in
    -f | -d)
      IFS=$'\\n'
      compopt -o filenames 2>/dev/null
      COMPREPLY=($(compgen "$offer" -- "$word"))
      ;;
    codes*) COMPREPLY=($(compgen -W "$(_trunkline_codes "$1" "\${offer#codes }")" -- "$word")) ;;
    words*) COMPREPLY=($(compgen -W "\${offer#words }" -- "$word")) ;;
  esac
}
_trunkline_codes() {
  ${codesCommand('"$1"', '"$2"')}
}
complete -F _trunkline trunkline
`;
}

/** Encodes completion values for the bash script: a word list, a kind of service code, or a `compgen` option. */
function offer(values: Values | undefined): string {
  if (values === undefined) return '';
  if (typeof values !== 'string') return `words ${values.join(' ')}`;
  if (values === 'files') return '-f';
  return values === 'directories' ? '-d' : `codes ${values}`;
}
