import { createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import type { ReloadReport } from '../admin/context.js';
import type { Configuration } from '../routing/configuration.js';

/** The files of the handler modules as they were at startup. A reload does not import them again. */
export class HandlerFiles {
  private readonly loaded: readonly { readonly name: string; readonly path: string; readonly digest: string }[];

  constructor({ modules: { sendHandlers, returnHandlers, onProbe, messageTypes } }: Configuration) {
    const references = [...sendHandlers, ...returnHandlers, ...onProbe, ...messageTypes];
    this.loaded = references.map(({ name, path }) => ({ name, path, digest: digestOf(path) }));
  }

  /** Adds the edited modules to the changes that need a restart. */
  withEdits(report: ReloadReport): ReloadReport {
    const edited = this.loaded.filter(({ path, digest }) => digestOf(path) !== digest);
    if (edited.length === 0) return report;
    const restart = [...report.diff.restart, ...new Set(edited.map(({ name }) => `module ${name}`))];
    return { ...report, diff: { ...report.diff, unchanged: false, restart } };
  }
}

function digestOf(path: string): string {
  try {
    return createHash('sha256').update(readFileSync(path)).digest('hex');
  } catch {
    // The validation of the configuration reports a missing file.
    return '';
  }
}
