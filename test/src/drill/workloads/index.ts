import type { Workload } from '../app/app.js';
import type { Area } from '../app/settings.js';
import { adminView } from './admin-view.js';
import { amqp } from './amqp.js';
import { archive } from './archive.js';
import { bulk } from './bulk.js';
import { calls } from './calls.js';
import { charges } from './charges.js';
import { commands } from './commands.js';
import { daily } from './daily.js';
import { delayed } from './delayed.js';
import { jobs } from './jobs.js';
import { kinds } from './kinds.js';
import { lookups } from './lookups.js';
import { ordered } from './ordered.js';
import { plant } from './plant.js';
import { push } from './push.js';
import { queueDefaults } from './queue-defaults.js';
import { quotes } from './quotes.js';
import { recording } from './recording.js';
import { retriedCommands } from './retried-commands.js';
import { sources } from './sources.js';
import { standby } from './standby.js';
import { table } from './table.js';
import { teams } from './teams.js';
import { tenants } from './tenants.js';
import { ticks } from './ticks.js';
import { trades } from './trades.js';

export const WORKLOADS = [
  table,
  ticks,
  delayed,
  calls,
  archive,
  plant,
  sources,
  daily,
  push,
  recording,
  jobs,
  amqp,
  standby,
  trades,
  quotes,
  kinds,
  lookups,
  charges,
  commands,
  retriedCommands,
  ordered,
  tenants,
  queueDefaults,
  bulk,
  adminView,
  teams,
];

const isNeededByEvents = ({ area, crowd }: Workload) => area === 'streams' || area === 'plant' || crowd !== undefined;

export const workloadsOf = (areas: readonly Area[], only?: Area) =>
  WORKLOADS.filter(({ area }) => areas.includes(area)).filter(
    (each) => only === undefined || each.area === only || isNeededByEvents(each),
  );
