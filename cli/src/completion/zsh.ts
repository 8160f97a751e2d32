import type { Option } from '../command.js';
import type { CommandGroup, HelpEntry } from '../help.js';
import { codesCommand, operandsOf, type Values, valuesOf } from './values.js';

export function zsh(groups: readonly CommandGroup[]): string {
  const entries = groups.flatMap((group) => group.entries);
  const names = entries.map(({ command: { name, summary } }) => `        ${quoted(`${name}:${summary}`)}`);
  const cases = groups.flatMap((group) => group.entries.map((entry) => caseOf(entry, group)));
  return `#compdef trunkline
# Trunkline completion for zsh: source <(trunkline completion zsh), after compinit
_trunkline() {
  local curcontext=$curcontext state line
  typeset -A opt_args
  _arguments -C '(-h --help)'{-h,--help}'[show the help]' '--version[show the version]' '1: :->command' '*:: :->rest' && return
  case $state in
    command)
      local -a commands=(
${names.join('\n')}
      )
      _describe command commands
      ;;
    rest)
      # The arguments after -- form a separate command line.
      integer dashes=$words[(i)--]
      if (( dashes < CURRENT )); then
        shift $dashes words
        (( CURRENT -= dashes ))
        _normal
        return
      fi
      case $words[1] in
${cases.join('\n')}
      esac
      ;;
  esac
}
_trunkline_codes() {
  local -a codes=($(${codesCommand('trunkline', '$1')}))
  compadd -a codes
}
# When autoloaded from fpath, this file runs as the function _trunkline.
if [[ $funcstack[1] == _trunkline ]]; then
  _trunkline "$@"
else
  compdef _trunkline trunkline
fi
`;
}

function caseOf(entry: HelpEntry, group: CommandGroup): string {
  const { name, options, operands = '', count, takesCommand = false } = entry.command;
  const position = operands.includes('…') && !takesCommand ? '*' : '1';
  const specs = [
    ...Object.entries(options).map(([option, description]) => optionSpec(option, description)),
    '--help[show the help]',
    ...(count.max === 0 ? [] : [`${position}:${escaped(operands)}:${actionOf(operandsOf(entry, group))}`]),
  ];
  return `        ${name}) _arguments ${specs.map(quoted).join(' ')} ;;`;
}

function optionSpec(name: string, option: Option): string {
  const { value, help } = option;
  const argument = value === undefined ? '' : `:${escaped(value)}:${actionOf(valuesOf(option))}`;
  return `--${name}${value === undefined ? '' : '='}[${escaped(help)}]${argument}`;
}

function actionOf(values: Values | undefined): string {
  if (values === undefined) return ' ';
  if (values === 'files') return '_files';
  if (values === 'directories') return '_files -/';
  // The leading space stops zsh from passing extra arguments to the function.
  return typeof values === 'string' ? ` _trunkline_codes ${values}` : `(${values.join(' ')})`;
}

function escaped(text: string): string {
  return text.replaceAll(/[[\]:\\]/g, '\\$&');
}

function quoted(text: string): string {
  return `'${text.replaceAll("'", `'\\''`)}'`;
}
