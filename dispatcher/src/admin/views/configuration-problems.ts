import { originCodeOf } from '../../options/dead-letter-codes.js';
import { expiryText } from '../../routing/certificate-expiry.js';
import type { AdminContext } from '../context.js';
import { counted, listText, shortName } from '../words.js';
import type { ProblemList } from './problems.js';

/** Adds problems for a refused reload, settings that are not applied, warnings about the file, and orphaned queues. */
export async function addConfigurationProblems(dispatcher: AdminContext, problemList: ProblemList): Promise<void> {
  const { core, queues, cluster, homes, reloader } = dispatcher;
  const common = { since: 0, subscribers: 0, messages: 0 };
  const atNode = cluster === undefined ? '' : ` --node ${cluster.self}`;
  if (reloader.refusedAt !== undefined) {
    problemList.add({
      ...common,
      kind: 'configuration',
      since: reloader.refusedAt,
      text: 'the last reload was refused, so the previous configuration is still active',
      advice: 'The log has the reason. Correct the file and reload it, because a restart may fail too.',
      command: `trunkline reload --dry-run${atNode}`,
    });
  }
  if (reloader.awaitingRestart.length > 0) {
    problemList.add({
      ...common,
      kind: 'configuration',
      text: `a restart is needed to apply the changes to ${listText(reloader.awaitingRestart)}`,
      advice: 'The previous values are still active. Restart the dispatcher, or undo the changes and reload.',
      command: `trunkline reload --dry-run${atNode}`,
    });
  }
  if (reloader.warnings > 0) {
    // The warnings quote the configuration, which a user with only the right "view" may not read.
    problemList.add({
      ...common,
      kind: 'configuration',
      severity: 'info',
      text: `the configuration has ${counted(reloader.warnings, 'warning')}`,
      advice: `The dispatcher's log has the details, and "trunkline check" prints them for the configuration file.`,
      command: 'trunkline check',
    });
  }
  if (reloader.ignoresStore) {
    problemList.add({
      ...common,
      kind: 'configuration',
      severity: 'info',
      text: 'the data directory is not used, because it contains a former copy of the replicated queues',
      advice: 'Empty the data directory, or list the node in "cluster.home" again. Then restart the node.',
      command: 'trunkline nodes',
    });
  }
  for (const { code, message } of reloader.conflicts) {
    problemList.add({
      ...common,
      kind: 'configuration',
      code,
      text: `the configuration of code ${code} is not fully applied, because it conflicts with a stored queue`,
      advice: `${message[0]!.toUpperCase()}${message.slice(1)}.`,
      command: 'trunkline queues',
    });
  }
  await core.background.each(queues.allStored(), (entry) => {
    const { code, name, by } = entry.declaration;
    if (entry.served || (by === 'dispatcher' && queues.stored(originCodeOf(code)) !== undefined)) return undefined;
    const depth = queues.storedCount(entry);
    // Other nodes look for a queue that was declared at run time only at the node that `cluster.home` names.
    const why =
      by !== 'configuration' || homes.has(code) ? 'is assigned to another node' : 'is not in the configuration';
    problemList.add({
      ...common,
      kind: 'orphaned',
      severity: depth === 0 ? 'info' : 'warning',
      code,
      messages: depth,
      text: `${shortName(name)} (${code}) ${why}, ${counted(depth, 'stored message')}`,
      advice: `Clients cannot reach the messages. Restore the configuration, or run trunkline delete ${code}${atNode}.`,
      command: `trunkline peek ${code}${atNode}`,
    });
    return undefined;
  });
}

export async function addCertificateProblems(dispatcher: AdminContext, problemList: ProblemList): Promise<void> {
  const date = dispatcher.date();
  for (const certificate of (await dispatcher.readCertificates?.()) ?? []) {
    const text = expiryText(certificate, date);
    if (text === undefined) continue;
    const hasExpired = date > certificate.validTo;
    problemList.add({
      kind: 'configuration',
      severity: hasExpired && certificate.isLeaf ? 'critical' : 'warning',
      text,
      since: hasExpired ? certificate.validTo : 0,
      subscribers: 0,
      messages: 0,
      advice:
        'New TLS connections fail once a certificate that they need has expired. Replace its file, and check the log for a rejected renewal.',
      command: 'trunkline check',
    });
  }
}
