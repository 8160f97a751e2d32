import { returnHandler } from '../../lib/dispatcher.js';

export default () => returnHandler((lane) => (message) => lane.send(message));
