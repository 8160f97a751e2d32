// Subscribes to the services of the demo (`npm start`) from a web page, without a bundler.
import { connect } from '../trunkline.js';

const byId = (id) => document.getElementById(id);
// To use another dispatcher, pass its address in the URL: index.html?ws://127.0.0.1:7401
const own = new URL('../trunkline', location.href).href.replace('http', 'ws');
const address = decodeURIComponent(location.search.slice(1)) || own;
/** The same requests as those of the demo's subscribers, so the page needs no additional upstream subscriptions. */
const services = [
  { code: 2001, name: 'cpu', intervalMs: 1000 },
  { code: 2002, name: 'memory', intervalMs: 1000 },
  { code: 2003, name: 'load', intervalMs: 500 },
  { code: 2005, name: 'network', intervalMs: 2000 },
];

byId('address').textContent = address;
const client = await connect(address, { name: 'example page' });
const showState = () => {
  byId('state').textContent = client.state;
};
client.on('state', showState);
showState();

/** One table row per service and key. Received data is inserted as text, never as HTML. */
const cells = new Map();
function cellOf(name) {
  let cell = cells.get(name);
  if (cell === undefined) {
    const row = byId('rows').insertRow();
    row.insertCell().textContent = name;
    cell = row.insertCell();
    cells.set(name, cell);
  }
  return cell;
}

for (const { code, name, intervalMs } of services) {
  const subscription = client.subscribe(code, { params: { intervalMs } }, (message) => {
    const values = Object.entries(message.removed ? {} : message.json()).map(([what, value]) => `${what} ${value}`);
    cellOf(`${name} ${message.key}`).textContent = values.join(', ');
  });
  subscription.on('error', (error) => {
    cellOf(name).textContent = error.message;
  });
}
