import type { Status } from "crdt-client";

/** Returns the state and the label of the indicator for several documents together. */
export function indicate(all: Status[], failure: string): [state: string, label: string] {
  const are = (field: keyof Status) => all.every((status) => status[field]);
  if (failure || refusal(all)) return ["refused", "Not syncing"];
  if (are("online")) {
    return are("stored") ? ["saved", "Saved on the cluster"] : ["syncing", "Syncing…"];
  }
  if (!all.some((status) => status.error)) return ["syncing", "Connecting…"];
  if (are("stored")) return ["offline", "Offline"];
  return ["offline", are("savedLocally") ? "Offline, kept on this device" : "Offline, not saved"];
}

/** Returns the message of an error that needs the user's attention, or an empty string. */
export function problem(all: Status[]): string {
  const error = refusal(all) ?? all.find((status) => status.storageError)?.storageError;
  return error?.message ?? "";
}

function refusal(all: Status[]) {
  return all.find(({ error }) => error && error.code !== "unavailable")?.error;
}
