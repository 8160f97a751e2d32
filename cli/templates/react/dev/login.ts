import { text } from 'node:stream/consumers';
import type { Connect, Plugin } from 'vite';

const COOKIE = 'development_user';
const FORM = `<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>Log in</title>
<link rel="icon" href="data:,">
<link rel="stylesheet" href="/page/style.css">
<header><h1>Log in</h1></header>
<main>
  <form method="post">
    <input name="user" aria-label="Name" placeholder="Name" maxlength="100" required autofocus>
    <button>Log in</button>
  </form>
  <p class="hint">This development login accepts any name. Use a private window for a second user.</p>
</main>`;

/** Lets anyone log in as anyone. In production, your own login must serve these three paths. */
export function developmentLogin(tokenFor: (user: string) => Promise<string>): Plugin {
  const handle = async (...[request, response, next]: Parameters<Connect.NextHandleFunction>) => {
    const setUser = (user: string) => {
      const cookie = `${COOKIE}=${encodeURIComponent(user)}; Path=/; HttpOnly; SameSite=Strict`;
      return response.writeHead(303, { location: '/', 'set-cookie': cookie }).end();
    };
    switch (`${request.method} ${request.url}`) {
      case 'GET /login':
        return response.writeHead(200, { 'content-type': 'text/html' }).end(FORM);
      case 'POST /login':
        return setUser(new URLSearchParams(await text(request)).get('user')?.trim() ?? '');
      case 'POST /logout':
        return setUser('');
      case 'GET /api/session': {
        const cookie = request.headers.cookie?.split('; ').find((pair) => pair.startsWith(`${COOKIE}=`));
        const user = decodeURIComponent(cookie?.slice(COOKIE.length + 1) ?? '');
        if (user === '') return response.writeHead(401).end();
        const session = JSON.stringify({ user, token: await tokenFor(user) });
        return response
          .writeHead(200, { 'content-type': 'application/json', 'cache-control': 'no-store' })
          .end(session);
      }
      default:
        return next();
    }
  };
  return {
    name: 'development-login',
    configureServer({ middlewares }) {
      middlewares.use((request, response, next) => handle(request, response, next).catch(next));
    },
  };
}
