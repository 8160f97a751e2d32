// Preload with `--import later-clock.js?MS`. The process then starts as if that much more time had passed.
import { syncBuiltinESMExports } from 'node:module';
import os from 'node:os';

const ms = Number(new URL(import.meta.url).search.slice(1));
const [{ now }, { uptime }] = [Date, os];
Date.now = () => now() + ms;
os.uptime = () => Math.max(uptime(), Number(process.hrtime.bigint()) / 1e9) + ms / 1000;
syncBuiltinESMExports();
