export type MetricType = 'gauge' | 'counter' | 'summary';
/** Labels as they are written between the braces; empty: none. */
export type MetricSample = readonly [labels: string, value: number, suffix?: '_sum' | '_count'];

/** Prometheus' text format. */
export class MetricsText {
  private readonly lines: string[] = [];

  /** One metric with all its samples, which have to stand together. One without samples is left out. */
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

/** `name="value"`, whatever characters the value has. */
export function label(name: string, value: string): string {
  return `${name}="${value.replaceAll('\\', '\\\\').replaceAll('"', '\\"').replaceAll('\n', '\\n')}"`;
}

/** Several texts of `MetricsText` as one, in which the samples of each have one more label. */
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
