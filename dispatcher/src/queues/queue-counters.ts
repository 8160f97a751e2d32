/** Message totals of a queue since the dispatcher started, including those of deleted consumer groups. */
export class QueueCounters {
  published = 0;
  dropped = 0;
  acknowledged = 0;
  redelivered = 0;
  deadLettered = 0;
}
