/**
 * The kind of a failure.
 *
 * - `unavailable`: No node replies, or the page's origin is not allowed. The client keeps trying.
 * - `denied`: The token gives no access. The client asks for another after a pause, or on
 *   `reconnect`.
 * - `readOnly`: The token allows only reading, or edits are withheld.
 * - `deleted`: Server code has deleted the document.
 * - `wrongType`: The server has another type under this name.
 * - `tooLarge`, `tooManyDocuments`, `overLimit`: The limit that the message names was exceeded. The
 *   edits stay on the device.
 * - `incompatible`: The server has another version of the type, or the module does not compile.
 * - `invalidArgument`: An argument is invalid, or the client's module lacks the type.
 * - `storage`: IndexedDB is missing, closed or full. Editing and sync continue.
 * - `unconfirmed`: `erase` would lose edits.
 * - `localCopy`: The saved copy is corrupt, has another type, or is from a newer program.
 * - `closed`: The document or client is closed.
 */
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
