import { Driver } from './driver.js';

await new Driver().serve();
