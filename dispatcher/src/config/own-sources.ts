import { asDictionary, asList } from '../options/json.js';
import type { JsonDocument } from './document.js';
import type { Placeholders } from './placeholders.js';
import type { ConfigurationInput, ServiceInput } from './schema.js';

/** Refuses the sources whose rotated refresh tokens a restart would lose. A cluster also keeps them on NATS. */
export function checkRefreshTokens(document: JsonDocument): void {
  const { sources, services, dataDirectory, cluster } = asDictionary(document.value);
  if ((dataDirectory ?? cluster) !== undefined) return;
  const used = new Set(asList(services).map((service) => asDictionary(asDictionary(service).source).name));
  for (const [name, source] of Object.entries(asDictionary(sources))) {
    const { form } = asDictionary(asDictionary(source).oauth);
    if (asDictionary(form).refresh_token === undefined || !used.has(name)) continue;
    document.report(
      ['sources', name, 'oauth', 'form', 'refresh_token'],
      'the server may replace this token, and a restart would lose the new one; add "dataDirectory": "data" at the top level',
      'key',
    );
  }
}

/** Warns about the services whose saved results a restart would lose. */
export function checkSavedResults(document: JsonDocument): void {
  const { sources = {}, services, dataDirectory, cluster } = document.value as ConfigurationInput;
  if ((dataDirectory ?? cluster) !== undefined) return;
  for (const [index, { source }] of services.entries()) {
    if (source?.every === undefined || !(source.saveResults ?? sources[source.name ?? '']?.saveResults)) continue;
    document.warn(
      ['services', index, 'source'],
      'a restart loses the results despite "saveResults"; set "dataDirectory"',
    );
  }
}

/** Returns the services whose sources the dispatcher runs itself, and warns about the other services with a source. */
export function ownSourceServices(document: JsonDocument, placeholders: Placeholders): ServiceInput[] {
  const { services, cluster, defaults } = document.value as ConfigurationInput;
  const obstacleOf = ({ source, providers, upstream = defaults?.upstream }: ServiceInput, index: number) => {
    if (providers !== undefined) return 'the service sets "providers"';
    if (cluster === undefined) return undefined;
    if (upstream === 'each') return 'with "upstream": "each", every node would spend the whole budget';
    // An empty default keeps a secret off the node, whose requests would be rejected.
    const omitted =
      placeholders.omittedIn(['services', index, 'source']) ?? placeholders.omittedIn(['sources', source!.name ?? '']);
    return omitted && `the variable ${omitted} is not set`;
  };
  return services.filter((service, index) => {
    if (service.source === undefined) return false;
    const obstacle = obstacleOf(service, index);
    if (obstacle === undefined) return true;
    document.warn(
      ['services', index, 'source'],
      `this dispatcher does not run the source, because ${obstacle}; it needs "trunkline sources"`,
    );
    return false;
  });
}
