/**
 * AMQP 0-9-1 reply codes. Errors 311 to 313 and 403 to 406 close the channel, and all other errors close the
 * connection.
 */
export const Reply = {
  SUCCESS: 200,
  CONTENT_TOO_LARGE: 311,
  NO_ROUTE: 312,
  NO_CONSUMERS: 313,
  CONNECTION_FORCED: 320,
  INVALID_PATH: 402,
  ACCESS_REFUSED: 403,
  NOT_FOUND: 404,
  RESOURCE_LOCKED: 405,
  PRECONDITION_FAILED: 406,
  FRAME_ERROR: 501,
  SYNTAX_ERROR: 502,
  COMMAND_INVALID: 503,
  CHANNEL_ERROR: 504,
  UNEXPECTED_FRAME: 505,
  RESOURCE_ERROR: 506,
  NOT_ALLOWED: 530,
  NOT_IMPLEMENTED: 540,
  INTERNAL_ERROR: 541,
} as const;

export type ReplyName = keyof typeof Reply;

/** Reply codes of soft errors, which close only the channel. */
const SOFT: ReadonlySet<number> = new Set([311, 312, 313, 403, 404, 405, 406]);

/**
 * An AMQP protocol error. The message is sent to the client as `NAME - text`, the format that RabbitMQ clients expect.
 */
export class AmqpError extends Error {
  readonly code: number;

  constructor(
    readonly reply: ReplyName,
    readonly text: string,
  ) {
    super(`${reply} - ${text}`);
    this.name = 'AmqpError';
    this.code = Reply[reply];
  }

  /** Whether this is a hard error, which closes the whole connection. */
  get hard(): boolean {
    return !SOFT.has(this.code);
  }
}
