// Recent CPU and memory use, as the charts need it.

export const USAGE_WINDOW_SECONDS = 300;

export interface Sample {
  /** Seconds since 1970. */
  time: number;
  cores: number;
  memoryBytes: number;
}

/** Adds a sample that is newer than the others, and drops those that left the window. */
export function withSample(samples: Sample[], sample: Sample): Sample[] {
  if (!(sample.time > (samples.at(-1)?.time ?? 0))) return samples;
  return [...samples.filter(({ time }) => time >= sample.time - USAGE_WINDOW_SECONDS), sample];
}
