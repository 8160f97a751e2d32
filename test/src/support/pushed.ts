/** The options of a pushed service whose params are any strings. */
export const pushed = { push: true, params: { additionalProperties: { type: 'string' } } } as const;
