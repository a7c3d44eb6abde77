import { type ClientOptions, Client as CoreClient } from "./client.js";
import * as all from "./generated/all/module.js";

export * from "./core.js";

/** Keeps one user's documents on this device, and syncs them with any node of a cluster. */
export class Client extends CoreClient {
  /** Creates a client, also offline. It uploads the edits that earlier clients have left. */
  static override open(options: ClientOptions): Promise<Client> {
    return Client.create(options, all);
  }
}
