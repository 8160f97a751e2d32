// `check --production`: the part of the production checklist that a file can show.
import type { Configuration } from '../../routing/configuration.js';
import type { JsonDocument } from '../document.js';
import type { ConfigurationProblem } from '../problems.js';
import { type Acknowledgement, findingSubjects, type SubjectKind, settledFindings } from './acknowledgements.js';
import { endUserFindings } from './end-users.js';
import { Entries, type Entry, type Finding, type ValidFile } from './finding.js';
import { connectionFindings, listenersOf } from './listeners.js';
import { NATS_LISTENER, natsFindings } from './nats.js';
import { drainFindings, queueFindings, replicationFindings } from './services.js';

/** Returns the findings that the file does not acknowledge, and warns of acknowledgements that name nothing. */
export function findingsOf(document: JsonDocument, file: ValidFile): ConfigurationProblem[] {
  const { input, configuration } = file;
  const entries = new Entries(input);
  const found = [
    ...connectionFindings(file),
    ...natsFindings(configuration),
    ...replicationFindings(configuration),
    ...endUserFindings(file, entries),
    ...queueFindings(configuration, entries),
    ...drainFindings(configuration, entries),
  ];
  const names = new Map<string, number>();
  for (const { name } of entries.all()) names.set(name, (names.get(name) ?? 0) + 1);
  // A name that several services have would accept a finding for all of them.
  const namesOf = ({ name, codes }: Entry) => (names.get(name) === 1 ? [name, codes] : [codes]);
  const subjectsOf = ({ name, role, service, listener }: Finding): Acknowledgement[] => {
    const named = { role: [role], service: service ? namesOf(service) : [], listener: [listener] };
    const kinds: readonly SubjectKind[] = findingSubjects[name];
    const all = kinds.flatMap((kind) => named[kind].map((subject) => ({ finding: name, [kind]: subject })));
    return kinds.length === 0 ? [{ finding: name }] : all;
  };
  warnOfUnknownSubjects(document, file, entries.all().flatMap(namesOf));
  return found.flatMap((finding) => {
    const ways = subjectsOf(finding);
    if (ways.some((way) => isAcknowledged(way, input.acknowledge))) return [];
    return { ...document.describe(finding.at, messageOf(finding, ways[0]!)), finding: finding.name };
  });
}

/** Reports the findings that stop a start unless they are acknowledged. */
export function checkFatalFindings(
  document: JsonDocument,
  configuration: Configuration,
  acknowledge?: readonly Acknowledgement[],
): void {
  for (const finding of natsFindings(configuration)) {
    const way = { finding: finding.name, ...(finding.listener !== undefined && { listener: finding.listener }) };
    if (finding.isFatal && !isAcknowledged(way, acknowledge)) document.report(finding.at, messageOf(finding, way));
  }
}

export const isAcknowledged = (way: Acknowledgement, acknowledge: readonly Acknowledgement[] = []): boolean =>
  acknowledge.some((each) => each.finding === way.finding && subjectOf(each) === subjectOf(way));

const messageOf = ({ message }: Finding, way: Acknowledgement): string =>
  `${message}; or add ${JSON.stringify(way)} to "acknowledge"`;

const isSettled = ({ finding }: Acknowledgement) => settledFindings.some((name) => name === finding);

/** Warns of the acknowledgements that can be deleted. */
export function checkAcknowledgements(document: JsonDocument, acknowledge: readonly Acknowledgement[] = []): void {
  for (const [index, each] of acknowledge.entries()) {
    if (isSettled(each))
      document.warn(
        ['acknowledge', index],
        `the finding "${each.finding}" has been removed, so you can delete this entry`,
      );
  }
}

function subjectOf({ role, service, listener }: Acknowledgement): string {
  if (role !== undefined) return `role ${role}`;
  if (service !== undefined) return `service ${service}`;
  return listener === undefined ? '' : `listener ${listener}`;
}

function warnOfUnknownSubjects(document: JsonDocument, { input, configuration }: ValidFile, services: string[]): void {
  const known = new Set([
    '',
    ...(configuration.access?.roles ?? []).map(({ name }) => `role ${name}`),
    ...services.map((name) => `service ${name}`),
    ...listenersOf(configuration).map(({ listener }) => `listener ${listener}`),
    ...(configuration.cluster === undefined ? [] : [`listener ${NATS_LISTENER}`]),
  ]);
  for (const [index, each] of (input.acknowledge ?? []).entries()) {
    if (known.has(subjectOf(each)) || isSettled(each)) continue;
    document.warn(['acknowledge', index], 'no single role, service or listener has this name, so this accepts nothing');
  }
}
