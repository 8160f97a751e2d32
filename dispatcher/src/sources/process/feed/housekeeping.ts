/** Matches the name or value by which feeds mark keepalives and the confirmations of a subscription. */
const MARK =
  /["_:.-](p[io]ng|heart_?beat|keep[_-]?alive|(un)?subscribed?|subscriptions|subscription_?(succeeded|status))"/i;

/** Whether a message that nothing selects is usual on a quiet feed, and so no sign that the options are wrong. */
export const isHousekeeping = (text: string): boolean => text.length <= 2 || MARK.test(text);

/** Matches a blank message, an empty object, or one of the words of `MARK` for a keepalive. */
const KEEPALIVE = /^(p[io]ng|heart_?beat|keep[_-]?alive|\{\})?\s*$/i;

/** Whether a message that cannot be delivered is a keepalive, and so no lost data. This holds for every kind of feed. */
export const isKeepalive = (text: string | undefined): boolean => text !== undefined && KEEPALIVE.test(text);
