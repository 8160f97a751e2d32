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

  /** Logs in with the development login, in a browser of its own. */
  static async logIn(t: TestContext, url: string, user: string): Promise<ShopPage> {
    const page = await ShopPage.open(t, url);
    await page.logIn(user);
    return page;
  }

  async logIn(user: string): Promise<void> {
    await this.shows(/development login/);
    await this.submit(user, 'main');
    await this.isLive(user);
  }

  /** Waits until the page shows the user, and every table on it is current. */
  isLive(user: string): Promise<void> {
    return this.shows(
      new RegExp(
        `^(?!.*(Loading|Offline|not available)).*${user}\\s+Log out.*(Members|Create a team|not a member)`,
        's',
      ),
    );
  }

  async createTeam(name: string): Promise<void> {
    await this.submit(name, '#new-team');
    await this.shows(new RegExp(`${name}.*no orders yet`, 's'));
  }

  async addMember(name: string): Promise<void> {
    await this.submit(name, '#members');
    await this.shows(new RegExp(`${name}\\s+Remove`));
  }

  async removeMember(name: string): Promise<void> {
    await this.page.run(`document.querySelector('[aria-label="Remove ${name}"]').click()`);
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

  /** Returns each order as its item and status, sorted by item. */
  async rows(): Promise<string[]> {
    const cells = `[...document.querySelectorAll('#orders li')].map(({ children }) => children[0].innerText + ' ' + children[2].innerText)`;
    return ((await this.page.run(cells)) as string[]).sort();
  }

  /** Returns the text in the order form's field. */
  input(): Promise<unknown> {
    return this.page.run(`document.querySelector('#orders input').value`);
  }

  /** Submits the form below a selector, with new text or as it is, once it has no command in progress. */
  async submit(text?: string, within = '#orders'): Promise<void> {
    const button = `document.querySelector('${within} form button')`;
    await until(
      async () => (await this.page.run(`${button}?.disabled === false`)) === true,
      'the form is ready',
      LIMIT,
    );
    if (text !== undefined) {
      await this.page.run(`document.querySelector('${within} input').select()`);
      await this.page.call('Input.insertText', { text });
    }
    await this.page.run(`${button}.click()`);
  }
}
