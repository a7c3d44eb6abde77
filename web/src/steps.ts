/** As many as a document's history keeps. */
const MAX_STEPS = 1000;

/** A value for each of the latest undo steps, by the step's ID. */
export class Steps<Value> extends Map<number, Value> {
  override set(step: number, value: Value): this {
    if (this.size >= MAX_STEPS && !this.has(step)) this.delete(this.keys().next().value!);
    return super.set(step, value);
  }
}
