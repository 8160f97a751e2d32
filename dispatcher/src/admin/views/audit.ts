import type { AuditEntry } from '../../access/audit.js';
import { integer, text } from '../query/column.js';
import type { List } from '../query/list.js';

/** The newest entries of the audit log, the newest first. */
export const audit: List<AuditEntry> = {
  columns: {
    time: integer('When it happened, ms since 1970.', ({ time }) => time),
    session: integer('Session that asked; 0: none (yet).', ({ session }) => session),
    name: text('Name of its token, or the subject of it.', ({ name }) => name),
    role: text('Its role.', ({ role }) => role),
    address: text('Where it comes from.', ({ address }) => address),
    action: text('What was asked for.', ({ action }) => action),
    target: text('The service code, session or queue that it was about.', ({ target }) => target),
    result: text('ok, or the code of the error.', ({ result }) => result),
    count: integer('How often, one after the other.', ({ count }) => count),
  },
  all: ({ core }) => core.audit.newest(),
  key: (entry) => entry,
  find: (_, key) => key as AuditEntry,
};
