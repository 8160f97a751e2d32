// `check --production`: the part of the production checklist that a file can show.
import type { JsonDocument } from '../document.js';
import type { ConfigurationProblem } from '../problems.js';
import { type Acknowledgement, findingSubjects, type SubjectKind, settledFindings } from './acknowledgements.js';
import { endUserFindings, hasAuthorizer } from './end-users.js';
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
  const namesOf = namesIn(entries);
  warnOfUnknownSubjects(document, file, entries.all().flatMap(namesOf));
  return unacknowledged(found, input.acknowledge, namesOf).map(({ at, message, name }) => ({
    ...document.describe(at, message),
    finding: name,
  }));
}

/** Reports the findings that stop a start unless they are acknowledged. */
export function checkFatalFindings(document: JsonDocument, file: ValidFile): void {
  const { input, configuration, isPublic } = file;
  const entries = new Entries(input);
  const refusesOmissions = isPublic.size > 0 || hasAuthorizer(file);
  const found = [...natsFindings(configuration), ...(refusesOmissions ? endUserFindings(file, entries) : [])];
  const fatal = found.filter(({ isFatal }) => isFatal);
  for (const { at, message } of unacknowledged(fatal, input.acknowledge, namesIn(entries)))
    document.report(at, message);
}

type NamesOf = (entry: Entry) => string[];

/** A name that several services have would accept a finding for all of them. */
function namesIn(entries: Entries): NamesOf {
  const sharing = Map.groupBy(entries.all(), ({ name }) => name);
  return ({ name, codes }) => (sharing.get(name)!.length === 1 ? [name, codes] : [codes]);
}

/** Returns the findings that no entry accepts. Their messages end with the entry that would. */
function unacknowledged(
  found: Finding[],
  acknowledge: readonly Acknowledgement[] | undefined,
  namesOf: NamesOf,
): Finding[] {
  return found.flatMap((finding) => {
    const { name, role, service, listener } = finding;
    const named = { role: [role], service: service ? namesOf(service) : [], listener: [listener] };
    const kinds: readonly SubjectKind[] = findingSubjects[name];
    const all = kinds.flatMap((kind) => named[kind].map((subject) => ({ finding: name, [kind]: subject })));
    const ways: Acknowledgement[] = kinds.length === 0 ? [{ finding: name }] : all;
    return ways.some((way) => isAcknowledged(way, acknowledge))
      ? []
      : { ...finding, message: messageOf(finding, ways[0]!) };
  });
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
