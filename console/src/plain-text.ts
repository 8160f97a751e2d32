import { options } from 'preact';

const escaped = (text: string): string =>
  text.replace(/\p{Bidi_Control}/gu, (char) => `\\u${char.charCodeAt(0).toString(16).padStart(4, '0')}`);

/**
 * Shows bidirectional controls as escapes in every text node and tooltip, because one in a client's text would reverse
 * the console's words after it. The data stays unchanged, so links and actions still name the right object.
 */
export function escapeBidiControls(): void {
  const next = options.vnode;
  options.vnode = (vnode) => {
    // The props of a text node are its text.
    const node = vnode as { props: string | { title?: unknown } };
    if (typeof node.props === 'string') node.props = escaped(node.props);
    else if (typeof node.props.title === 'string') node.props.title = escaped(node.props.title);
    next?.(vnode);
  };
}
