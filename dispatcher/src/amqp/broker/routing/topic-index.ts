/** A node of the topic trie, with its child nodes and the values of the patterns that end at this node. */
class TopicNode<T> {
  words: Map<string, TopicNode<T>> | undefined = undefined;
  /** Child node for `*`, which matches exactly one word. */
  one: TopicNode<T> | undefined = undefined;
  /** Child node for `#`, which matches zero or more words. */
  many: TopicNode<T> | undefined = undefined;
  values: Set<T> | undefined = undefined;
  /**
   * Number of the last search step that reached this trie node. It ensures that the node is visited at most once per
   * word of the routing key.
   */
  reached = 0;

  constructor(
    readonly parent: TopicNode<T> | undefined,
    readonly word: string,
  ) {}

  get isUnused(): boolean {
    const { words, one, many, values } = this;
    return words === undefined && one === undefined && many === undefined && values === undefined;
  }

  child(word: string): TopicNode<T> | undefined {
    if (word === '*') return this.one;
    if (word === '#') return this.many;
    return this.words?.get(word);
  }

  addChild(word: string): TopicNode<T> {
    const child = new TopicNode<T>(this, word);
    if (word === '*') this.one = child;
    else if (word === '#') this.many = child;
    else {
      this.words ??= new Map();
      this.words.set(word, child);
    }
    return child;
  }

  removeChild(word: string): void {
    if (word === '*') this.one = undefined;
    else if (word === '#') this.many = undefined;
    else if (this.words?.delete(word) && this.words.size === 0) this.words = undefined;
  }
}

/**
 * Finds the topic patterns that match a routing key. Words are separated by dots. `*` matches one word, and `#` matches
 * zero or more. An empty key has no words, but an empty string between dots counts as a word.
 *
 * All patterns are matched in parallel, word by word, so a search visits each trie node at most once per word.
 */
export class TopicIndex<T> {
  private readonly root = new TopicNode<T>(undefined, '');
  private searches = 0;

  add(pattern: string, value: T): void {
    let node = this.root;
    for (const word of wordsOf(pattern)) node = node.child(word) ?? node.addChild(word);
    node.values ??= new Set();
    node.values.add(value);
  }

  remove(pattern: string, value: T): void {
    let node: TopicNode<T> | undefined = this.root;
    for (const word of wordsOf(pattern)) {
      node = node.child(word);
      if (node === undefined) return;
    }
    if (!node.values?.delete(value) || node.values.size > 0) return;
    node.values = undefined;
    for (let each = node; each.isUnused && each.parent !== undefined; each = each.parent) {
      each.parent.removeChild(each.word);
    }
  }

  get isEmpty(): boolean {
    return this.root.isUnused;
  }

  /**
   * Calls `found` for each value whose pattern matches. A value added under several matching patterns is reported once
   * per pattern.
   */
  match(key: string, found: (value: T) => void): void {
    let nodes: TopicNode<T>[] = [];
    this.searches++;
    this.reach(this.root, nodes);
    for (const word of wordsOf(key)) {
      const next: TopicNode<T>[] = [];
      this.searches++;
      for (const node of nodes) {
        this.reach(node.words?.get(word), next);
        this.reach(node.one, next);
        if (node.word === '#') this.reach(node, next);
      }
      nodes = next;
    }
    for (const { values } of nodes) if (values !== undefined) for (const value of values) found(value);
  }

  /**
   * Adds a trie node to the list of current matches. Its `#` descendants are added too, because `#` can match zero
   * words.
   */
  private reach(from: TopicNode<T> | undefined, nodes: TopicNode<T>[]): void {
    for (let node = from; node !== undefined && node.reached !== this.searches; node = node.many) {
      node.reached = this.searches;
      nodes.push(node);
    }
  }
}

function wordsOf(text: string): readonly string[] {
  return text === '' ? [] : text.split('.');
}
