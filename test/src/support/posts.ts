export interface PostReply {
  readonly status: number;
  readonly accepted?: number;
  readonly subscribed?: number;
  readonly sequence?: number;
  readonly sequences?: (number | null)[];
  readonly error?: { readonly code: string; readonly message: string; readonly retryable: boolean };
}

/** Posts a text, by default as JSON. */
export async function post(url: string, body: string, headers: object = {}): Promise<PostReply> {
  const response = await fetch(url, {
    method: 'POST',
    body,
    headers: { 'content-type': 'application/json', ...headers },
  });
  return { status: response.status, ...((await response.json()) as object) };
}

export const postLines = (url: string, lines: readonly object[], headers: object = {}): Promise<PostReply> =>
  post(url, lines.map((line) => JSON.stringify(line)).join('\n'), {
    'content-type': 'application/x-ndjson',
    ...headers,
  });

export const eventFor = (user: unknown, body: unknown) => ({ params: { user }, body });
