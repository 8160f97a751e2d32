// Displays the subscribers and streams. A terminal is redrawn in place. Other outputs get log lines and periodic
// tables.

import { weatherUrl } from './weather.mjs';

const CLEAR = '\u001b[H\u001b[J';
const HIDE_CURSOR = '\u001b[?25l';
const SHOW_CURSOR = '\u001b[?25h';

export class Screen {
  #address;
  #http;
  #consoleUrl;
  #live = process.stdout.isTTY === true;

  constructor(address, http, consoleUrl) {
    this.#address = address;
    this.#http = http;
    this.#consoleUrl = consoleUrl;
    // Exit cleanly if the output pipe closes, for example with `| head`.
    process.stdout.on('error', () => process.emit('SIGTERM'));
    this.#write(
      this.#live
        ? `${HIDE_CURSOR}${CLEAR}`
        : `dispatcher at ${address}\n${http === undefined ? '' : `HTTP port at ${http}\ncurl -N '${weatherUrl(http)}'\n`}`,
    );
  }

  /** Refresh interval, in milliseconds. */
  get period() {
    return this.#live ? 500 : 3000;
  }

  line(text) {
    if (!this.#live) this.#write(`${printable(text).slice(0, 160)}\n`);
  }

  show({ subscribers, streams, summary }) {
    const link = this.#http === undefined ? [] : [`Web console: ${this.#consoleUrl()}`];
    if (!this.#live) {
      this.#write(`\n${[...link, ...summary, ...streamTable(streams)].join('\n')}\n\n`);
      return;
    }
    const width = process.stdout.columns ?? 120;
    const lines = [
      `Trunkline demo, dispatcher at ${this.#address} (Ctrl-C to stop)`,
      `npx trunkline sub 2001 --params '{"intervalMs":1000}' --dispatcher ${this.#address}`,
      ...(this.#http === undefined ? [] : [`curl -N '${weatherUrl(this.#http)}'`, ...link]),
      '',
      ...summary,
      '',
      "Further examples, with this machine's load and the dispatcher's log:",
      ...subscriberTable(subscribers),
      '',
      'All streams (subscribers with the same filter and options share a lane):',
      ...streamTable(streams),
    ];
    // The link wraps instead, because it works only with its whole token.
    this.#write(`${CLEAR}${lines.map((line) => (link.includes(line) ? line : line.slice(0, width))).join('\n')}\n`);
  }

  last({ subscribers, streams, summary }) {
    this.#write(`${this.#live ? CLEAR : '\n'}${subscriberTable(subscribers).join('\n')}\n\n`);
    this.#write(`${[...summary, ...streamTable(streams)].join('\n')}\n`);
  }

  close() {
    if (this.#live) this.#write(SHOW_CURSOR);
  }

  #write(text) {
    process.stdout.write(text);
  }
}

function subscriberTable(subscribers) {
  return table(
    ['subscriber', 'code', 'state', 'messages', 'last'],
    subscribers.map(({ name, code, state, messages, last }) => [name, code, state, messages, printable(last)]),
  );
}

function streamTable(streams) {
  return table(
    ['code', 'service', 'params', 'subscribers', 'lanes', 'upstream', 'in', 'out', 'status'],
    streams.map(({ code, service, params, subscribers, lanes, upstreams, messagesIn, messagesOut, status }) => [
      code,
      service,
      params,
      subscribers,
      lanes,
      upstreams.length,
      messagesIn,
      messagesOut,
      status,
    ]),
  );
}

function table(titles, rows) {
  const widths = titles.map((title, column) =>
    rows.reduce((width, row) => Math.max(width, String(row[column]).length), title.length),
  );
  const line = (cells) =>
    cells
      .map((cell, column) => {
        const text = String(cell);
        const right = typeof rows[0]?.[column] === 'number';
        return right ? text.padStart(widths[column]) : text.padEnd(widths[column]);
      })
      .join('  ')
      .trimEnd();
  return [line(titles), ...rows.map(line)];
}

/** Replaces control characters, so that a log line cannot inject terminal escape sequences. */
function printable(text) {
  return text.replaceAll(/\p{Cc}/gu, ' ');
}
