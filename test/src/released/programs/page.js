// The least of a page on which React can render components without elements.
import { createRoot } from 'react-dom/client';

let root;

export function render(element) {
  globalThis.window ??= { HTMLIFrameElement: class {} };
  const ownerDocument = { addEventListener() {} };
  root ??= createRoot({ nodeType: 1, tagName: 'MAIN', ownerDocument, addEventListener() {} });
  root.render(element);
}
