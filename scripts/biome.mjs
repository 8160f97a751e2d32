// Runs biome with the arguments given. It is nearly as large as all that `npm ci` installs, so it comes when it is needed.
import { installOnDemand } from './on-demand.mjs';

const tools = new URL('../test/tools/', import.meta.url);
installOnDemand(tools);
await import(new URL('node_modules/@biomejs/biome/bin/biome', tools));
