/** A source module that spends a request of its own on each request of the source. */
export default (context: { fetch(url: string): Promise<unknown> }) => ({
  request: (request: object) => context.fetch('/nonce').then(() => request),
});
