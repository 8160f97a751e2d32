type Decoder = InstanceType<typeof TextDecoder>;

const BYTE_ORDER_MARKS = { 'utf-16le': [0xff, 0xfe], 'utf-16be': [0xfe, 0xff] } as const;

/**
 * Passes input through unchanged, except UTF-16, which is converted to UTF-8. Windows tools write UTF-16 files, which
 * cannot be split into lines bytewise. UTF-16 is detected by a byte order mark followed by a Latin-1 character, a
 * sequence that is never valid UTF-8.
 */
export class InputText {
  private begun = false;
  private decoder: Decoder | undefined;

  push(chunk: Uint8Array): Uint8Array {
    if (!this.begun) this.decoder = decoderOf(chunk);
    this.begun = true;
    return this.decoder === undefined ? chunk : Buffer.from(this.decoder.decode(chunk, { stream: true }));
  }
}

function decoderOf([first, second, third, fourth]: Uint8Array): Decoder | undefined {
  for (const [encoding, mark] of Object.entries(BYTE_ORDER_MARKS)) {
    const high = encoding === 'utf-16le' ? fourth : third;
    if (first === mark[0] && second === mark[1] && high === 0) return new TextDecoder(encoding);
  }
  return undefined;
}
