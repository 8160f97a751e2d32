export type MetricType = 'gauge' | 'counter' | 'summary' | 'histogram';
/** One metric sample. `labels` is the text between the braces, or empty if the sample has no labels. */
export type MetricSample = readonly [labels: string, value: number, suffix?: '_sum' | '_count' | '_bucket' | undefined];

/** Builds a document in the Prometheus text format. */
export class MetricsText {
  private readonly lines: string[] = [];

  /**
   * Adds a metric with all its samples, which the format requires to be adjacent. A metric without samples is omitted.
   */
  add(name: string, type: MetricType, help: string, samples: Iterable<MetricSample>): void {
    const head = this.lines.length;
    this.lines.push(`# HELP ${name} ${help}`, `# TYPE ${name} ${type}`);
    for (const [labels, value, suffix = ''] of samples) {
      this.lines.push(`${name}${suffix}${labels === '' ? '' : `{${labels}}`} ${value}`);
    }
    if (this.lines.length === head + 2) this.lines.length = head;
  }

  toString(): string {
    return `${this.lines.join('\n')}\n`;
  }
}

/** Formats a label as `name="value"`, escaping the value. */
export function label(name: string, value: string): string {
  return `${name}="${value.replaceAll('\\', '\\\\').replaceAll('"', '\\"').replaceAll('\n', '\\n')}"`;
}

/** Merges several metrics documents, adding a distinguishing label to the samples of each document. */
export function joinMetrics(texts: readonly (readonly [label: string, text: string])[]): string {
  const metrics = new Map<string, string[]>();
  for (const [own, text] of texts) {
    let lines: string[] = [];
    for (const line of text.trimEnd().split('\n')) {
      if (line.startsWith('# HELP')) {
        const name = line.split(' ', 3)[2]!;
        lines = metrics.get(name) ?? [line];
        metrics.set(name, lines);
      } else if (!line.startsWith('#'))
        lines.push(line.replace(/[{ ]/, (sign) => (sign === '{' ? `{${own},` : `{${own}} `)));
      else if (lines.length === 1) lines.push(line);
    }
  }
  return `${[...metrics.values()].flat().join('\n')}\n`;
}
