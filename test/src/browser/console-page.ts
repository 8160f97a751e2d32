import assert from 'node:assert/strict';
import { readFile } from 'node:fs/promises';
import { adminTokenAt } from '../support/admin-token.js';
import type { Browser, BrowserPage } from '../support/browser.js';
import { until } from '../support/wait.js';

/** Page script that records Content Security Policy violations and uncaught errors. */
const witness = `{
  globalThis.faults = [];
  addEventListener('securitypolicyviolation', ({ violatedDirective, blockedURI }) => faults.push(violatedDirective + ' ' + blockedURI));
  addEventListener('error', ({ message }) => faults.push(message));
  addEventListener('unhandledrejection', ({ reason }) => faults.push(String(reason)));
}`;

/**
 * Page script that lists the elements whose content is cut off or needs horizontal scrolling. Only the navigation bar,
 * code blocks and form fields may scroll, and only free text in a wide enough cell may end in an ellipsis.
 */
const clipped = `[...document.querySelectorAll('html, body, body *')].filter((each) => {
  if (each.closest('nav, pre, input, select, textarea, svg, .chart') !== null) return false;
  const { overflowX, textOverflow } = getComputedStyle(each);
  if (each.clientWidth <= 1 && !each.matches('th, td')) return false;
  if (each.scrollWidth <= each.clientWidth || (overflowX === 'visible' && !each.matches('html, .card, .box'))) return false;
  const isFreeText = textOverflow === 'ellipsis' && !each.matches('th, .number, :has(.badge)');
  return !(isFreeText && each.clientWidth >= 120);
}).map((each) => each.localName + '.' + each.className + ' (' + each.clientWidth + ' px): ' + each.textContent.slice(0, 60))`;

const axe = new URL('../../tools/node_modules/axe-core/axe.min.js', import.meta.url);

/** Page object that drives the console in a browser. */
export class ConsolePage {
  private constructor(private readonly page: BrowserPage) {}

  /** @param scripts Replacement scripts to serve, keyed by URL path. */
  static async open(
    browser: Browser,
    origin: string,
    address = '',
    scripts: Readonly<Record<string, string>> = {},
  ): Promise<ConsolePage> {
    // The page starts as in a tab that has followed the dispatcher's link, which cannot name another page.
    const token = adminTokenAt(origin);
    const key = `trunkline-token${new URL(origin).pathname.replace(/\/$/, '')}`;
    const login = token === undefined ? '' : `sessionStorage.setItem('${key}', '${token}');`;
    return new ConsolePage(await browser.open(`${origin}/${address}`, witness + login, scripts));
  }

  run(expression: string): Promise<unknown> {
    return this.page.run(expression);
  }

  /** Shows the page again after another one was opened. Chromium throttles the timers of a hidden page. */
  async bringToFront(): Promise<void> {
    await this.page.call('Page.bringToFront');
  }

  async go(address: string): Promise<void> {
    await this.page.run(`location.hash = ${JSON.stringify(address)}, 0`);
  }

  /** Returns the visible text of the page. */
  text(): Promise<string> {
    return this.page.run('document.body.innerText') as Promise<string>;
  }

  async shows(pattern: RegExp): Promise<void> {
    let text = '';
    const matches = async () => {
      text = await this.text();
      return pattern.test(text);
    };
    await until(matches, `the page shows ${pattern}`, 20_000).catch((error: Error) => {
      throw new Error(`${error.message}\n${text}`);
    });
  }

  /** Clicks the first button or link with this label. If a dialog is open, only the dialog is searched. */
  async press(name: string): Promise<void> {
    const find = `[...(document.querySelector('dialog[open]') ?? document).querySelectorAll('button, a')]
      .find((each) => !each.disabled && each.textContent.trim() === ${JSON.stringify(name)})`;
    // Find and click in one step, because the page may re-render between two steps.
    const pressed = `((found) => (found?.click(), found !== undefined))(${find})`;
    await until(async () => (await this.page.run(pressed)) === true, `${name} can be clicked`);
  }

  /** Clicks a button, then the button with the same label in the confirmation dialog. */
  async confirm(name: string): Promise<void> {
    await this.press(name);
    await until(
      async () => (await this.run(`document.querySelector('dialog[open]') !== null`)) === true,
      'the confirmation dialog is open',
    );
    await this.press(name);
  }

  dialogButtons(): Promise<unknown> {
    return this.run(`[...document.querySelectorAll('dialog[open] button')].map((each) => each.textContent)`);
  }

  /** Focuses the button with this label, and holds Enter down until the key has repeated several times. */
  async holdEnter(name: string): Promise<void> {
    const focus = `[...document.querySelectorAll('button')].find((each) => each.textContent === ${JSON.stringify(name)})`;
    await until(async () => (await this.run(`${focus}?.focus(), ${focus} !== undefined`)) === true, `${name} is shown`);
    const key = { key: 'Enter', code: 'Enter', windowsVirtualKeyCode: 13, text: '\r' };
    for (let count = 0; count < 4; count++)
      await this.page.call('Input.dispatchKeyEvent', { type: 'keyDown', ...key, autoRepeat: count > 0 });
    await this.page.call('Input.dispatchKeyEvent', { type: 'keyUp', ...key });
  }

  async type(selector: string, text: string): Promise<void> {
    await this.page.run(`{
      const input = document.querySelector(${JSON.stringify(selector)});
      input.value = ${JSON.stringify(text)};
      input.dispatchEvent(new Event('input', { bubbles: true }));
    }`);
  }

  /** Moves the mouse pointer over an element. */
  async hover(selector: string): Promise<void> {
    const centre = await this.page.run(`{
      const element = document.querySelector(${JSON.stringify(selector)});
      element.scrollIntoView({ block: 'center' });
      const { x, y, width, height } = element.getBoundingClientRect();
      ({ x: x + width / 2, y: y + height / 2 });
    }`);
    await this.page.call('Input.dispatchMouseEvent', { type: 'mouseMoved', ...(centre as object) });
    const isHovered = `document.querySelector(${JSON.stringify(selector)}).matches(':hover')`;
    await until(async () => (await this.page.run(isHovered)) === true, `the pointer is over ${selector}`);
  }

  async size(width: number, height: number, dark = false): Promise<void> {
    await this.page.call('Emulation.setDeviceMetricsOverride', { width, height, deviceScaleFactor: 1, mobile: false });
    const features = [{ name: 'prefers-color-scheme', value: dark ? 'dark' : 'light' }];
    await this.page.call('Emulation.setEmulatedMedia', { features });
  }

  /** Takes a PNG screenshot. */
  async picture(): Promise<Buffer> {
    const { data } = await this.page.call('Page.captureScreenshot', { format: 'png' });
    return Buffer.from(data as string, 'base64');
  }

  /** Asserts that axe-core finds no accessibility violations and that nothing is clipped. */
  async checkAccess(where: string): Promise<void> {
    if ((await this.page.run('typeof axe')) === 'undefined') await this.page.run(`${await readFile(axe, 'utf8')}; 0`);
    const found = (await this.page.run(`axe.run().then(({ violations }) => violations.map(({ id, nodes }) =>
      id + ': ' + nodes.slice(0, 3).map(({ html, failureSummary }) => html.slice(0, 200) + ' ' + failureSummary).join(' | ')))`)) as string[];
    assert.deepEqual(found, [], where);
    assert.deepEqual(await this.clipped(), [], `${where} is clipped`);
  }

  /** Describes the elements that are cut off or too wide for the window. */
  async clipped(): Promise<string[]> {
    // Tables choose their columns in the frames after a resize.
    const frame = 'new Promise((drawn) => requestAnimationFrame(drawn))';
    return (await this.page.run(
      `(async () => { for (let n = 0; n < 3; n++) await ${frame}; return ${clipped}; })()`,
    )) as string[];
  }

  /** Runs `checkAccess` at the width of a phone and then at that of a desktop. */
  async checkLayouts(where: string): Promise<void> {
    for (const width of [390, 1400]) {
      await this.size(width, 1000, width === 390);
      await this.checkAccess(`${where} at ${width}`);
    }
  }

  /** Measures the page's heap size, DOM nodes and event listeners after garbage collection. */
  async held(): Promise<{ readonly bytes: number; readonly nodes: number; readonly listeners: number }> {
    await this.page.call('HeapProfiler.collectGarbage');
    const bytes = await this.page.liveBytes();
    const { nodes, jsEventListeners } = await this.page.call('Memory.getDOMCounters');
    return { bytes, nodes: nodes as number, listeners: jsEventListeners as number };
  }

  /**
   * Counts the console's function calls while `during` runs. The count measures work independently of machine speed.
   */
  async callsWhile(during: () => Promise<void>): Promise<number> {
    await this.page.call('Profiler.enable');
    await this.page.call('Profiler.startPreciseCoverage', { callCount: true, detailed: false });
    await during();
    const { result } = (await this.page.call('Profiler.takePreciseCoverage')) as {
      result: { url: string; functions: { ranges: { count: number }[] }[] }[];
    };
    await this.page.call('Profiler.stopPreciseCoverage');
    const own = result.filter(({ url }) => url.endsWith('/console/main.js'));
    return own.flatMap(({ functions }) => functions).reduce((sum, { ranges }) => sum + ranges[0]!.count, 0);
  }

  async checkFaults(): Promise<void> {
    assert.deepEqual(await this.page.run('faults'), []);
  }
}
