import { type FieldTable, type FieldValue, textOf } from '../../codec/table.js';

/**
 * Returns a canonical string for a field table. Tables with the same names, types and values give the same string,
 * regardless of field order.
 */
export function tableText(table: FieldTable): string {
  if (table.size === 0) return '';
  const fields = [...table].sort(([one], [other]) => (one < other ? -1 : one > other ? 1 : 0));
  return `{${fields.map(([name, value]) => `${JSON.stringify(name)}:${valueText(value)}`).join()}}`;
}

function valueText(field: FieldValue): string {
  const { type, value } = field;
  switch (field.type) {
    case 'F':
      return `F${tableText(field.value)}`;
    case 'A':
      return `A[${field.value.map(valueText).join()}]`;
    case 'D':
      return `D${field.value.value}e-${field.value.scale}`;
    case 'S':
      return JSON.stringify(textOf(field));
    default:
      return `${type}${String(value)}`;
  }
}
