// Runs Biome with the given arguments. Biome is installed on first use, because it would nearly double the size of `npm
// ci`.
import { installOnDemand } from './on-demand.mjs';

const tools = new URL('../test/tools/', import.meta.url);
installOnDemand(tools);
await import(new URL('node_modules/@biomejs/biome/bin/biome', tools));
