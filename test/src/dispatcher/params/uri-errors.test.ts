import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ParamsSchema } from '../../../../dispatcher/dist/params/params-schema.js';

test('the error for a URI names the character that must be percent-encoded', () => {
  const encoded = (name: string, escaped: string) => `, in which ${name} is percent-encoded as ${escaped}`;
  const cases = {
    'https://example.com/?ids[]=1': encoded('the character "["', '%5B'),
    'https://[::1]/wiki/Köln': encoded('the character "ö"', '%C3%B6'),
    'https://example.com/😀': encoded('the character "😀"', '%F0%9F%98%80'),
    'https://example.com/a b': encoded('the character " "', '%20'),
    'https://example.com/100%': encoded('the character "%"', '%25'),
    'https://example.com/#a#b': encoded('the character "#"', '%23'),
    'https://example.com/\u202e': encoded('an invisible character', '%E2%80%AE'),
  };
  const formats = { uri: 'an absolute URI', 'uri-reference': 'a URI or a relative reference' };
  for (const [format, expected] of Object.entries(formats)) {
    const schema = new ParamsSchema({ type: 'string', format });
    for (const [text, cause] of Object.entries(cases))
      assert.throws(() => schema.apply(text), { message: `params must be ${expected}${cause}` });
  }
  assert.throws(() => new ParamsSchema({ format: 'uri' }).apply('/a'), { message: 'params must be an absolute URI' });
});
