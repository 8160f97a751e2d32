import type { Kind } from '../../routing/service.js';
import { call } from './call.js';
import { command } from './command.js';
import { events } from './events.js';
import type { StreamKind } from './kind.js';
import { plain } from './plain.js';
import { push } from './push.js';
import { table } from './table.js';
import { value } from './value.js';

export const KINDS: Readonly<Record<Kind, StreamKind>> = { value, events, table, call, command, push, plain };
