import { test } from 'node:test';
import { read } from '../docs/repository.js';
import { CONTAINERS, checkTakeover, composeContainers, DISPATCHER, natsVariables, TOKEN } from './three-nodes.js';

test('the pods of the StatefulSet start from the ConfigMap and survive the loss of their home', CONTAINERS, () => {
  const manifest = read('deploy/kubernetes.yaml');
  const matchOf = (pattern: RegExp) => pattern.exec(manifest)![1]!;
  const mountOf = (volume: string) => matchOf(new RegExp(`name: ${volume}, mountPath: ([^, ]+)`));
  const variables = natsVariables();
  const files = {
    [`${mountOf('configuration')}/trunkline.json`]: matchOf(/trunkline\.json: \|\n(.*?)\n---/s),
    [`${mountOf('secrets')}/token`]: TOKEN,
    [`${mountOf('secrets')}/nats-url`]: `nats://trunkline:${variables.NATS_PASSWORD}@nats:4222`,
  };
  const pods = Array.from({ length: Number(matchOf(/^ {2}replicas: (\d+)/m)) }, (_, index) => {
    const name = `trunkline-${index}`;
    const aliases = [`${name}.${matchOf(/serviceName: (\S+)/)}`];
    const volumes = [mountOf('data'), mountOf('tmp')];
    return [name, { command: DISPATCHER, environment: { POD_NAME: name }, files, volumes, aliases }];
  });
  // The manifest leaves NATS to the operator, and expects one name for all servers.
  const servers = Object.entries(composeContainers(variables))
    .filter(([, { command }]) => command !== DISPATCHER)
    .map(([name, server]) => [name, { ...server, aliases: ['nats'] }]);
  return checkTakeover(Object.fromEntries([...pods, ...servers]));
});
