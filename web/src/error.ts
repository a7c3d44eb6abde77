/** The kind of a failure. The README lists the causes. */
export type ErrorCode =
  | "unavailable"
  | "denied"
  | "readOnly"
  | "deleted"
  | "wrongType"
  | "tooLarge"
  | "tooManyDocuments"
  | "overLimit"
  | "incompatible"
  | "invalidArgument"
  | "storage"
  | "unconfirmed"
  | "localCopy"
  | "closed";

/** The error of all calls in this package. */
export class CrdtError extends Error {
  override readonly name = "CrdtError";

  constructor(
    readonly code: ErrorCode,
    message: string,
    options?: { cause: unknown },
  ) {
    super(message, options);
  }
}

/** @internal Gives `code` to an error of Rust, which arrives as a string. */
export function withCode<T>(code: ErrorCode, call: () => T): T {
  try {
    return call();
  } catch (error) {
    throw typeof error === "string" ? new CrdtError(code, error) : error;
  }
}

/** @internal */
export function checkArgument(isValid: boolean, message: string): asserts isValid {
  if (!isValid) throw new CrdtError("invalidArgument", message);
}

/** @internal Under jsdom, `instanceof` would fail for the arrays that Node.js creates. */
export function checkBytes(value: unknown, message: string): void {
  checkArgument(Object.prototype.toString.call(value) === "[object Uint8Array]", message);
}

/** @internal Reports an error as uncaught, without interrupting the caller. */
export function reportLater(error: unknown): void {
  queueMicrotask(() => {
    throw error;
  });
}

/** @internal Returns nothing instead of throwing a `CrdtError`. */
export function unlessRefused<T>(call: () => T): T | undefined {
  try {
    return call();
  } catch (error) {
    if (!(error instanceof CrdtError)) throw error;
  }
}
