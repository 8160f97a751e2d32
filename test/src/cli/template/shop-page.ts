import assert from 'node:assert/strict';
import type { TestContext } from 'node:test';
import { Browser, type BrowserPage } from '../../support/browser.js';
import { until } from '../../support/wait.js';

/** The first load includes Vite's bundling of the dependencies. */
const LIMIT = 90_000;

/** The page of the React template. */
export class ShopPage {
  constructor(readonly page: BrowserPage) {}

  static async open(t: TestContext, url: string): Promise<ShopPage> {
    return new ShopPage(await (await Browser.start(t)).open(url));
  }

  /** Logs in with the development login, and waits for the table. */
  static async logIn(t: TestContext, url: string, user: string): Promise<ShopPage> {
    const page = await ShopPage.open(t, url);
    await page.shows(/development login/);
    await page.submit(user);
    await page.shows(new RegExp(`${user}\\s+Log out.*Your orders live`, 's'));
    return page;
  }

  /** An evaluation fails while the page navigates, which counts as an empty page. */
  text(): Promise<string> {
    return this.page.run('document.body.innerText').then(String, () => '');
  }

  async shows(pattern: RegExp): Promise<void> {
    await until(async () => pattern.test(await this.text()), `the page shows ${pattern}`, LIMIT).catch(async () =>
      assert.match(await this.text(), pattern),
    );
  }

  /** Returns each row as its item and status, sorted by item. */
  async rows(): Promise<string[]> {
    const cells = `[...document.querySelectorAll('tr')].map(({ cells }) => cells[0].innerText + ' ' + cells[2].innerText)`;
    return ((await this.page.run(cells)) as string[]).sort();
  }

  async type(text: string): Promise<void> {
    await this.isIdle();
    await this.page.run(`document.querySelector('main input').select()`);
    await this.page.call('Input.insertText', { text });
  }

  /** Submits the form, with new text or as it is. */
  async submit(text?: string): Promise<void> {
    await (text === undefined ? this.isIdle() : this.type(text));
    await this.page.run(`document.querySelector('main button').click()`);
  }

  /** Waits until no command is in progress. */
  isIdle(): Promise<void> {
    const isEnabled = `document.querySelector('main button')?.disabled === false`;
    return until(async () => (await this.page.run(isEnabled)) === true, 'the form is ready', LIMIT);
  }
}
