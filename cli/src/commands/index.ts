import type { CommandGroup } from '../help.js';
import {
  acceptStore,
  audit,
  invalidate,
  nodes,
  providers,
  resumeSource,
  services,
  session,
  sessions,
  status,
  stream,
  streams,
} from './admin.js';
import { backup } from './backup.js';
import { bind, bindings, definitions, exchange, exchanges, vhost, vhosts } from './broker.js';
import { check } from './check.js';
import { completion } from './completion.js';
import { consume } from './consume.js';
import { contract } from './contract.js';
import { dispatcher } from './dispatcher.js';
import { init } from './init.js';
import { keygen } from './keygen.js';
import { kick } from './kick.js';
import { password } from './password.js';
import { provide } from './provide.js';
import { publish } from './publish.js';
import { purge } from './purge.js';
import { declare, deleteQueue, pause, peek, queues, redeliver, remove, resume } from './queues.js';
import { redrive } from './redrive.js';
import { reload } from './reload.js';
import { request } from './request.js';
import { restore } from './restore.js';
import { sendCommand } from './send-command.js';
import { sharing } from './sharing.js';
import { sources } from './sources.js';
import { sub } from './sub.js';
import { token } from './token.js';
import { top } from './top.js';

/** All commands, grouped by task. The help and the completion scripts are generated from this table. */
export const groups: readonly CommandGroup[] = [
  {
    title: 'Run a dispatcher',
    codes: 'live',
    entries: [
      { command: init, example: 'trunkline init' },
      { command: dispatcher, example: 'trunkline dispatcher --config trunkline.json' },
      { command: check, example: 'trunkline check trunkline.json' },
      { command: contract, example: 'trunkline contract shop.ts shop.contract.json' },
    ],
  },
  {
    title: 'Subscribe and provide',
    codes: 'live',
    entries: [
      { command: sub, example: `trunkline sub 1001 --params '{"symbol":"ACME"}' --filter 'body.price > 100.0'` },
      { command: request, example: `trunkline request 2001 --params '{"id":7}'` },
      { command: sendCommand, example: `trunkline command 2002 --params '{"item":"boots"}'` },
      { command: provide, example: 'trunkline provide 3001 -- tail -F logs/{file}' },
      { command: sources, example: 'trunkline sources --config trunkline.json' },
    ],
  },
  {
    title: 'Queues',
    codes: 'queue',
    entries: [
      { command: publish, example: 'echo hello | trunkline publish 4001' },
      { command: consume, example: 'trunkline consume 4001 --group workers' },
      { command: queues, example: 'trunkline queues' },
      { command: peek, example: 'trunkline peek 4001 --limit 3' },
      { command: purge, example: 'trunkline purge 4001' },
      { command: remove, example: 'trunkline remove 4001 17' },
      { command: redeliver, example: 'trunkline redeliver 4001 --group workers' },
      { command: redrive, example: 'trunkline redrive 4002 --dry-run' },
      { command: pause, example: 'trunkline pause 4001 --group workers' },
      { command: resume, example: 'trunkline resume 4001 --group workers' },
      { command: declare, example: `trunkline declare 4002 --name mails --options '{"storage":"memory"}'` },
      { command: deleteQueue, example: 'trunkline delete 4002' },
    ],
  },
  {
    title: 'AMQP',
    codes: 'queue',
    entries: [
      { command: exchanges, example: 'trunkline exchanges' },
      { command: exchange, example: 'trunkline exchange quotes --type topic' },
      { command: bindings, example: `trunkline bindings --where 'source == "quotes"'` },
      { command: bind, example: `trunkline bind quotes jobs 'stock.#'` },
      { command: vhosts, example: 'trunkline vhosts' },
      { command: vhost, example: 'trunkline vhost staging' },
      { command: definitions, example: 'trunkline definitions rabbitmq.json' },
    ],
  },
  {
    title: 'Operations',
    codes: 'live',
    entries: [
      { command: top, example: 'trunkline top' },
      { command: status, example: 'trunkline status' },
      { command: services, example: 'trunkline services' },
      { command: streams, example: `trunkline streams --where 'status == "stale"' --sort -subscribers` },
      { command: stream, example: `trunkline stream 2001 --params '{"intervalMs":1000}'` },
      { command: sharing, example: 'trunkline sharing 2001' },
      { command: sessions, example: 'trunkline sessions --sort -lost --limit 10' },
      { command: session, example: 'trunkline session 12' },
      { command: providers, example: 'trunkline providers' },
      { command: nodes, example: 'trunkline nodes' },
      { command: audit, example: `trunkline audit --where 'result != "ok"'` },
      { command: kick, example: 'trunkline kick 12' },
      { command: reload, example: 'trunkline reload' },
      { command: invalidate, example: `trunkline invalidate 2001 --params '{"id":7}'` },
      { command: resumeSource, example: 'trunkline resume-source 1001' },
      { command: acceptStore, example: 'trunkline accept-store --dispatcher tcp://a:7400' },
      { command: backup, example: 'trunkline backup queues.backup' },
      { command: restore, example: 'trunkline restore queues.backup data' },
    ],
  },
  {
    title: 'Credentials and shell completion',
    codes: 'live',
    entries: [
      { command: keygen, example: 'trunkline keygen --out dispatcher' },
      { command: token, example: 'trunkline token viewer --name dashboard' },
      { command: password, example: 'trunkline password worker --name alice' },
      { command: completion, example: 'source <(trunkline completion bash)' },
    ],
  },
];
