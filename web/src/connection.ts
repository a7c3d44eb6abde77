import type { Token } from "./types.js";
import type { Device, Job } from "./wasm.js";

/** The longest sleep. A node could ask for one that overflows the timer. */
const MAX_SLEEP_MS = 3_600_000;

const PAUSED = "the application has disconnected";
const FROZEN = "the browser has frozen the page";

/** Carries out the actions of the device, which makes all decisions. */
export class Connection {
  isPaused = false;
  /** Whether the page is frozen, as in the browser's back/forward cache. */
  isFrozen = false;
  #isClosed = false;
  #isWaking = false;
  #socket?: WebSocket;
  #timer?: ReturnType<typeof setTimeout>;

  constructor(
    readonly device: Device,
    private readonly urls: readonly string[],
    private readonly token: Token,
    private readonly run: (job: Job) => Promise<void>,
    private readonly afterPoll: () => void,
  ) {}

  /** Polls after the current task, so that its edits travel in one message. */
  wake(): void {
    if (this.#isWaking) return;
    this.#isWaking = true;
    queueMicrotask(() => this.#poll());
  }

  /** Call this after each change of a document or its link. */
  touch(name: string): void {
    this.device.touch(name);
    this.wake();
  }

  /** Call this if the stored copy of a document may differ from what the device knows. */
  noteStorageChange(name: string): void {
    this.device.handle_storage_change(name, performance.now());
    this.wake();
  }

  fail(reason: string): void {
    this.#dropSocket();
    this.device.handle_failure(reason, performance.now());
    this.wake();
  }

  pause(): void {
    this.isPaused = true;
    this.fail(PAUSED);
    this.#poll();
  }

  /** Sends what is due, and disconnects. Others would see the presence until the node times out. */
  freeze(): void {
    this.#poll();
    this.isFrozen = true;
    this.fail(FROZEN);
  }

  reconnect(): void {
    this.isPaused = false;
    this.device.reconnect();
    this.#poll();
  }

  close(): void {
    this.#isClosed = true;
    clearTimeout(this.#timer);
    this.#dropSocket();
  }

  #poll(): void {
    this.#isWaking = false;
    if (this.#isClosed) return;
    let action;
    while ((action = this.device.poll(performance.now())) !== undefined) {
      if (typeof action === "number") this.#connect(this.urls[action % this.urls.length]!);
      else if (action === "disconnect") this.#dropSocket();
      else if (action === "fetchToken") void this.#fetchToken();
      else if (typeof action === "string") void this.#run(JSON.parse(action) as Job);
      else this.#socket?.send(action);
    }
    clearTimeout(this.#timer);
    const deadline = this.device.deadline();
    if (deadline !== undefined) {
      const sleepMs = Math.max(0, Math.ceil(deadline - performance.now()));
      this.#timer = setTimeout(() => this.#poll(), Math.min(sleepMs, MAX_SLEEP_MS));
    }
    this.afterPoll();
  }

  async #run(job: Job): Promise<void> {
    await this.run(job);
    this.wake();
  }

  #connect(url: string): void {
    if (this.isPaused) return this.fail(PAUSED);
    if (this.isFrozen) return this.fail(FROZEN);
    try {
      this.#socket = new WebSocket(url, JSON.parse(this.device.protocols()) as string[]);
    } catch (error) {
      return this.fail(`${url}: ${String(error)}`);
    }
    const socket = this.#socket;
    let reason = `${url} is unreachable, or does not allow the origin of this page`;
    socket.binaryType = "arraybuffer";
    socket.onopen = () => (reason = `${url} closed the connection`);
    socket.onclose = socket.onerror = () => this.fail(reason);
    socket.onmessage = ({ data }) => {
      if (typeof data === "string") return;
      this.device.handle_frame(new Uint8Array(data as ArrayBuffer), performance.now());
      this.#poll();
    };
  }

  #dropSocket(): void {
    const socket = this.#socket;
    if (!socket) return;
    this.#socket = undefined;
    socket.onclose = socket.onmessage = null;
    // The package `ws` throws an error that has no listener.
    socket.onerror = () => {};
    socket.close();
  }

  async #fetchToken(): Promise<void> {
    const socket = this.#socket;
    try {
      // The application's function runs after the poll.
      const source = await Promise.resolve(this.token);
      const token = typeof source === "string" ? source : await source();
      if (typeof token !== "string") throw new TypeError("its result is not a string");
      if (socket === this.#socket) this.device.handle_token(token);
      this.wake();
    } catch (error) {
      if (socket === this.#socket) this.fail(`the token function failed: ${String(error)}`);
    }
  }
}
