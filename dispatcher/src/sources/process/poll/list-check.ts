// Recognizes responses that would remove rows although they do not state that those rows are gone.
import { isObject } from '../../../options/json.js';
import type { Document } from '../document.js';
import { isErrorObject, reportsError } from '../error-objects.js';
import { childrenOf, type Member, Pointer } from '../pointer.js';
import type { Selector } from '../selector.js';

const ADVICE = 'accept it with "missing": "empty" or an error rule with "then": "data"';

/** Checks the responses of one request or batch. */
export class ListCheck {
  private hasHadArray = false;

  /**
   * Returns the reason why a document is not the data, although the pointers find something in it.
   * @param isAccepted Whether an error rule has declared the response to be data.
   */
  problemOf(document: Document, selector: Selector, isAccepted: boolean): string | undefined {
    const { each, body, missing, topic, where } = selector.selection;
    const { value } = document;
    const looksForErrors = !isAccepted && missing !== 'empty';
    if (!each?.includes('*')) {
      const isNull = each === undefined && body !== undefined && new Pointer(body).first(value) === null;
      const isError = looksForErrors && isNull && reportsError(value);
      return isError ? `the response reports an error instead of a value at ${body}; ${ADVICE}` : undefined;
    }
    const members = selector.membersOf(document);
    const isItem = (member: Member) => selector.isItem(member, document);
    const failure = `the response reports an error instead of a list at ${each}`;
    if (looksForErrors && each.startsWith('/*') && isErrorObject(value)) return failure;
    // GraphQL replaces the items and fields that it fails to resolve with null.
    const isLost = (member: Member) =>
      member.value === null || !isItem(member) || selector.bodyOf(member, value) === null;
    if (looksForErrors && reportsError(value) && members.some(isLost)) return `${failure}; ${ADVICE}`;
    if (looksForErrors && reportsFailure(document, each, members, isItem)) return `${failure}; ${ADVICE}`;
    const list = each.endsWith('/*') ? new Pointer(each.slice(0, -2)).first(value) : undefined;
    // `*` takes the members of any object for items, and an array can mix items with elements that `where` excludes.
    const hasLostArray = this.hasHadArray && isObject(list);
    const hasNoList = hasLostArray
      ? !members.some((member) => typeof member.value === 'object' && isItem(member))
      : looksForErrors &&
        members.length > 0 &&
        (topic !== undefined || (isObject(list) && where !== undefined)) &&
        !members.some(isItem);
    if (hasNoList) return `the response has no list at ${each}`;
    this.hasHadArray ||= Array.isArray(list) && list.length > 0;
    return undefined;
  }
}

/** Whether an error stands beside an empty list, or in place of a part of the list or of an item. */
function reportsFailure(
  { value }: Document,
  each: string,
  members: readonly Member[],
  isItem: (member: Member) => boolean,
): boolean {
  if (lacksPart(value, new Pointer(each).steps, false)) return true;
  const isError = (member: Member) => reportsError(member.value) && (!isItem(member) || isBareError(member));
  return members.some(isError) && members.every((member) => isError(member) || !isItem(member));
}

/** Whether an element of an array has nothing but an error, and so no key other than its position. */
const isBareError = ({ name, value }: Member): boolean =>
  typeof name === 'number' && Object.keys(value as object).join() === 'error';

/** Whether a branch on the way to the items ends without any, below an object that reports an error. */
function lacksPart(node: unknown, [step, ...rest]: readonly string[], isReported: boolean): boolean {
  if (step === undefined) return false;
  const hasError = isReported || reportsError(node);
  const children = childrenOf(node, step);
  if (children.length === 0) return hasError;
  return rest.length > 0 && children.some(({ value }) => lacksPart(value, rest, hasError));
}
