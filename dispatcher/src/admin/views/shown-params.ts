import { paramsText } from '../../core/columns.js';
import { KINDS } from '../../streams/kinds/index.js';
import type { Stream } from '../../streams/stream.js';

export const isCommand = ({ kind }: Stream): boolean => kind === KINDS.command;

/** Returns a stream's params as views show them. Those of a command are what a user writes, such as a password. */
export function shownParams(stream: Stream): string {
  if (!isCommand(stream)) return paramsText(stream.params);
  const user = stream.command?.attempt.user ?? '';
  return user === '' ? '(command)' : `(command of ${user})`;
}
