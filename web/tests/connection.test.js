import assert from "node:assert/strict";
import { rmSync } from "node:fs";
import {
  cluster,
  gives,
  hasText,
  newName,
  newPage,
  open,
  reload,
  rustDevice,
  serveSite,
  test,
  until,
} from "./support.js";

await serveSite();

/** Keeps the latest socket as `window.socket`, and delays its messages until `app.delay`. */
function prepare() {
  window.WebSocket = class extends WebSocket {
    set onmessage(receive) {
      if (receive) window.socket = Object.assign(this, { receive });
      super.onmessage = receive && ((it) => Promise.resolve(app.delay).then(() => receive(it)));
    }
  };
}

test("a page leaves a stopped node after an unanswered edit, without a heartbeat", async (context) => {
  const page = await newPage({ prepare });
  await page.clock.install();
  await page.clock.pauseAt(Date.now() + 60_000);
  await reload(page, newName());
  const url = await page.evaluate(() => new URL(window.socket.url).origin);
  const { child } = cluster.running.get(cluster.urls.indexOf(url) + 1);
  context.after(() => child.kill("SIGCONT"));
  child.kill("SIGSTOP");
  await page.evaluate(() => doc.splice("", 0, 0, "a"));
  await page.clock.runFor(3000);
  assert.notEqual(await page.evaluate(() => new URL(window.socket.url).origin), url);
  await page.clock.resume();
  await page.evaluate(() => doc.stored());
});

test("after one expired token, the client asks for another and reports no error", async () => {
  const page = await open(newName());
  const result = await page.evaluate(async () => {
    const tokens = ["expired"];
    const other = await app.connect({ token: () => tokens.pop() ?? "writer", storage: "other" });
    const note = await other.document(app.RichText, doc.name);
    note.splice("", 0, 0, "a");
    return [await app.codeOf(() => note.stored()), tokens];
  });
  assert.deepEqual(result, ["no error", []]);
});

test("a denied client asks for a token again by itself", async () => {
  const page = await open(newName());
  await page.evaluate(() => {
    app.token = "expired";
    client.reconnect();
  });
  await until(page, () => doc.status.error?.code, "denied");
  await page.evaluate(() => (app.token = "writer"));
  await until(page, () => doc.status.online && !doc.status.error);
});

test("the renewal of a token changes neither the status nor the presence", async () => {
  const name = newName();
  const [a, b] = [await open(name, { prepare }), await open(name)];
  await b.evaluate(() => doc.setPresence("B"));
  await until(a, () => doc.presence.size, 1);
  const events = await a.evaluate(async () => {
    const seen = [];
    doc.on("status", ({ online, error }) => (online && !error) || seen.push("offline"));
    doc.on("presence", ({ size }) => seen.push(size));
    // The node's message that the token of the first channel has expired.
    window.socket.receive({ data: Uint8Array.of(2, 1, 6).buffer });
    doc.splice("", 0, 0, "a");
    await doc.stored();
    return seen;
  });
  assert.deepEqual(events, []);
});

test("refresh waits for an edit that was stored before the call, unlike synced", async () => {
  const name = newName();
  const page = await open(name, { prepare });
  await page.evaluate(() => void (app.delay = new Promise((done) => (app.resume = done))));
  await rustDevice(name).append("a");
  const texts = await page.evaluate(async () => {
    const waits = [doc.synced(), doc.refresh()].map((it) => it.then(() => doc.text()));
    setTimeout(app.resume);
    return Promise.all(waits);
  });
  assert.deepEqual(texts, ["", "a"]);
});

test("among 2,000 open documents, an edit is stored and looks at no other", async () => {
  const page = await open(newName("cards"));
  const looks = await page.evaluate(async () => {
    const names = Array.from({ length: 2000 }, (_, index) => `cards/many-${index}`);
    const last = (await Promise.all(names.map(app.open))).at(-1);
    last.edit.rate(1);
    await last.stored();
    client.disconnect();
    const links = new Set();
    const { prototype } = app.cards.CrdtLink;
    const { revision } = prototype;
    await new Promise((done) => setTimeout(done));
    prototype.revision = function () {
      links.add(this);
      return revision.call(this);
    };
    last.edit.rate(2);
    // The client polls in a microtask.
    await Promise.resolve();
    return links.size;
  });
  assert.equal(looks, 1);
  assert.equal((await rustDevice("cards/many-1999").append("")).stars, 1);
});

test("a closed document is uploaded again after the cluster has lost it", async () => {
  const [name, read] = [newName(), newName()];
  const author = rustDevice(read);
  await author.append("jam");
  await author.kill();
  const page = await open(read, { token: "reader" });
  await page.evaluate(() => client.close());
  await reload(page, name);
  await page.evaluate(() => doc.splice("", 0, 0, "tea") ?? doc.stored());
  await until(page, () => app.store("chunks", "count", [1]), 1);
  await page.evaluate(() => client.close());
  await gives(page, () => app.store("unconfirmed", "count"), 0);
  await cluster.kill();
  for (const id of cluster.ids) rmSync(cluster.directoryOf(id), { recursive: true });
  await cluster.start();
  await reload(page, newName());
  await hasText(await open(name), "tea");
  await until(page, () => client.unconfirmed(), []);
  await hasText(await open(read), "");
});
