import { fileURLToPath } from 'node:url';

/** amqplib's internal codec, used as a reference implementation for every AMQP method. */
interface AmqplibDefinitions {
  /** @param args The method payload after the class and method IDs. */
  decode(id: number, args: Buffer): Record<string, unknown>;
  encodeMethod(id: number, channel: number, fields: object): Buffer;
  encodeProperties(id: number, channel: number, size: number, fields: object): Buffer;
  info(id: number): { id: number; name: string };
  readonly BasicProperties: number;
}

interface AmqplibTables {
  encodeTable(buffer: Buffer, table: object, at: number): number;
  decodeFields(bytes: Buffer): Record<string, unknown>;
}

const library = new URL('../../../../node_modules/amqplib/lib/', import.meta.url);
const load = async <Module>(name: string): Promise<Module> => {
  const { default: module } = (await import(fileURLToPath(new URL(name, library)))) as { default: Module };
  return module;
};

export const definitions = await load<AmqplibDefinitions>('defs.js');
export const tables = await load<AmqplibTables>('codec.js');
