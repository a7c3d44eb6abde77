// Three durable nodes on loopback, for the demo and the tests.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { join, resolve } from "node:path";
import { createInterface } from "node:readline";

export const web = resolve(import.meta.dirname, "..");
export const target = resolve(web, "..", process.env.CARGO_TARGET_DIR ?? "target");

/** A process of the example `notes`. It stops when this process does, because its input ends. */
export class Program {
  constructor(args, file = join(target, "debug/examples/notes")) {
    const stdio = ["pipe", "pipe", "inherit"];
    this.child = spawn(file, args, { stdio });
    this.exited = once(this.child, "exit");
    this.lines = createInterface(this.child.stdout)[Symbol.asyncIterator]();
  }

  async nextLine() {
    const { value, done } = await this.lines.next();
    if (done) throw new Error(`${this.child.spawnargs.join(" ")} has stopped`);
    return value;
  }

  async kill() {
    this.child.kill("SIGKILL");
    await this.exited;
  }
}

export class Cluster {
  ids = [1, 2, 3];
  running = new Map();

  /** `ports` has three ports for devices, and then three for the nodes. */
  constructor(directory, origin, ports) {
    const addresses = ports.map((port) => `127.0.0.1:${port}`);
    Object.assign(this, { directory, origin, addresses });
    this.urls = addresses.slice(0, 3).map((address) => `ws://${address}`);
  }

  directoryOf(id) {
    return join(this.directory, `node-${id}`);
  }

  /** Starts nodes, and waits until they reach a quorum. */
  async start(ids = this.ids) {
    const starting = ids.map(async (id) => {
      const own = [this.directoryOf(id), id, this.addresses[id - 1], this.origin];
      const node = new Program(["node", ...own, ...this.addresses.slice(3)]);
      this.running.set(id, node);
      const line = await node.nextLine();
      if (line !== "ready") throw new Error(`node ${id}: ${line}`);
    });
    await Promise.all(starting);
  }

  async kill(ids = this.ids) {
    for (const id of ids) {
      await this.running.get(id)?.kill();
      this.running.delete(id);
    }
  }
}
