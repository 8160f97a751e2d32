/** Also recognizes the arrays of another realm. Under jsdom, a `Buffer` is no instance of the global `Uint8Array`. */
export const isBytes = (value: unknown): value is Uint8Array =>
  ArrayBuffer.isView(value) && (value as Uint8Array)[Symbol.toStringTag] === 'Uint8Array';
