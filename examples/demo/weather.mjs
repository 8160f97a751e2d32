// A small rate-limited HTTP API, and a crowd of readers. The dispatcher's source "weather" in config/demo.json polls the
// API, so no provider code is involved.
import { once, setMaxListeners } from 'node:events';
import { createServer, get } from 'node:http';

const SERVICE = 'weather';
const MAX_CALLS = 60;
const WINDOW_MS = 60_000;
const READERS = 20;

/** Answers `/weather/CITY` with invented data, and with status 429 beyond `MAX_CALLS` calls in `WINDOW_MS`. */
export class WeatherApi {
  calls = 0;
  rejected = 0;
  url = '';
  /** The times of the accepted calls in the current window. */
  #recent = [];
  #server = createServer((request, response) => this.#answer(request, response));

  static async start() {
    const api = new WeatherApi();
    await once(api.#server.listen(0, '127.0.0.1'), 'listening');
    api.url = `http://127.0.0.1:${api.#server.address().port}`;
    return api;
  }

  #answer(request, response) {
    const now = performance.now();
    this.calls++;
    this.#recent = this.#recent.filter((time) => time > now - WINDOW_MS);
    const city = /^\/weather\/(\w+)$/.exec(request.url)?.[1];
    if (this.#recent.length >= MAX_CALLS) {
      this.rejected++;
      response.writeHead(429, { 'retry-after': Math.ceil((this.#recent[0] + WINDOW_MS - now) / 1000) }).end();
    } else if (city === undefined) response.writeHead(404).end();
    else {
      this.#recent.push(now);
      const celsius = Math.round(10 * (3 * city.length + 2 * Math.sin(now / 20_000))) / 10;
      response.writeHead(200, { 'content-type': 'application/json' });
      response.end(JSON.stringify({ city, celsius, apiCall: this.calls }));
    }
  }

  /**
   * Compares the API's calls with the values that subscribers received, each of which would otherwise have been a call.
   * @param services The rows of the admin API's `services` view.
   */
  summary(services) {
    const service = services.find(({ name }) => name === SERVICE);
    if (service === undefined) return [];
    const { subscribers, messagesOut: delivered } = service;
    const saved = Math.max(0, delivered - this.calls);
    return [
      `weather: ${subscribers} subscribers got ${delivered} values from ${this.calls} API calls: ${saved} calls saved, ${this.rejected} rejected`,
    ];
  }

  close() {
    this.#server.close();
    this.#server.closeAllConnections();
  }
}

export const weatherUrl = (http) => `${http}/services/${SERVICE}/stream?params.city=Oslo`;

/** Reads the stream until `signal` is aborted. Resolves once the stream is accepted, or has failed. */
function startReader(url, signal) {
  return new Promise((resolve) => {
    const request = get(url, { signal }, (response) => {
      response.on('error', resolve).on('data', (lines) => lines.includes('"event":"snapshot"') && resolve());
    });
    // The summary shows how many readers are connected, so errors need no report.
    request.on('error', resolve).on('close', resolve);
  });
}

/** Opens the stream that the README reads with curl many times over. */
export function startReaders(http, signal) {
  setMaxListeners(0, signal);
  return Promise.all(Array.from({ length: READERS }, () => startReader(weatherUrl(http), signal)));
}
