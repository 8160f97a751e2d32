import { DEFAULT_KEEPALIVES } from '../../kinds/selection.js';

/** Matches the name or value by which feeds mark keepalives and the confirmations of a subscription. */
const MARK =
  /["_:.-](p[io]ng|heart_?beat|keep[_-]?alive|(un)?subscribed?|subscriptions|subscription_?(succeeded|status))"/i;

/** Whether a message that nothing selects is usual on a quiet feed, and so no sign that the options are wrong. */
export const isHousekeeping = (text: string, keepalives: readonly string[] | undefined): boolean =>
  text.length <= 2 || MARK.test(text) || isKeepalive(text, keepalives);

/** Whether a message that cannot be delivered is blank or one of the feed's `keepalives`, and so no lost data. */
export function isKeepalive(text: string | undefined, keepalives = DEFAULT_KEEPALIVES): boolean {
  const normalized = text?.trim().toLowerCase();
  return normalized === '' || keepalives.some((each) => each.trim().toLowerCase() === normalized);
}
