import type { Path } from '../../options/json.js';
import { parseCode } from '../../options/units.js';
import type { Configuration } from '../../routing/configuration.js';
import type { ConfigurationInput } from '../schema.js';
import type { FindingName } from './acknowledgements.js';

/** A valid file, as it is written and as the dispatcher would run it. */
export interface ValidFile {
  readonly input: ConfigurationInput;
  readonly configuration: Configuration;
  /** For each live service of a contract, by code, whether its definition has `public`. */
  readonly isPublic: ReadonlyMap<number, boolean>;
  /** Returns the part of a string that comes from neither a variable nor a file. */
  literalAt(text: string, path: Path): string;
}

/** A service or queue. */
export interface Entry {
  readonly name: string;
  /** Its code or range. */
  readonly codes: string;
  readonly at: Path;
}

export interface Finding {
  readonly name: FindingName;
  readonly at: Path;
  /** Says what is wrong, and names the option that corrects it. */
  readonly message: string;
  readonly role?: string;
  readonly service?: Entry;
  readonly listener?: string;
  /** Whether the file is invalid unless it acknowledges the finding. */
  readonly isFatal?: boolean;
}

const rangeText = ({ from, to }: { readonly from: number; readonly to: number }) =>
  from === to ? String(from) : `${from}-${to}`;

/** The entries of `services`, including those that contracts define. */
export class Entries {
  private readonly byCodes = new Map<string, Entry>();

  constructor({ services }: ConfigurationInput) {
    for (const [index, input] of services.entries()) {
      const codes = rangeText(parseCode(input.code)!);
      this.byCodes.set(codes, { name: input.name ?? codes, codes, at: ['services', index] });
    }
  }

  all(): Entry[] {
    return [...this.byCodes.values()];
  }

  ofService(service: { readonly from: number; readonly to: number }): Entry {
    return this.byCodes.get(rangeText(service))!;
  }

  ofQueue(code: number): Entry {
    return this.byCodes.get(String(code))!;
  }
}
