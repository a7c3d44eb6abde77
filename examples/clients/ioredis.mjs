// ioredis with replicad: every answer is checked.
import assert from "node:assert/strict";
import { once } from "node:events";
import { createRequire } from "node:module";
import Redis from "ioredis";

const port = Number(process.env.REPLICAD_PORT ?? "7001");
const connect = (node = 1) => new Redis(port + node - 1, "127.0.0.1");
const client = connect();
const second = connect(2);

// Returns a client that sends `commands` on every new connection. The level and the session belong
// to one connection, and ioredis reconnects without notice.
async function connectWith(node, commands) {
  const connection = new Redis(port + node - 1, "127.0.0.1", {
    // Queued and resent commands would run before the handler below.
    enableOfflineQueue: false,
    autoResendUnfulfilledCommands: false,
  });
  connection.on("ready", () => commands.forEach((command) => connection.call(...command)));
  await once(connection, "ready");
  return connection;
}

// Values.
assert.equal(await client.ping(), "PONG");
for await (const keys of client.scanStream({ match: "io:*" })) {
  if (keys.length > 0) await client.del(...keys);
}
assert.equal(await client.set("io:sky", "blue"), "OK");
assert.equal(await client.get("io:sky"), "blue");
assert.equal(await second.get("io:sky"), "blue");
assert.equal(await client.mset("io:a", "1", "io:b", "2"), "OK");
assert.deepEqual(await client.mget("io:a", "io:b", "io:none"), ["1", "2", null]);
assert.equal(await client.exists("io:a", "io:none"), 1);

// Counters and sets.
assert.equal(await client.incr("io:hits"), 1);
assert.equal(await client.incrby("io:hits", 41), 42);
assert.equal(await client.decr("io:hits"), 41);
assert.equal(await client.sadd("io:tags", "x", "y"), 2);
assert.equal(await client.srem("io:tags", "x"), 1);
assert.deepEqual(await client.smembers("io:tags"), ["y"]);
assert.deepEqual(await client.smismember("io:tags", "x", "y"), [0, 1]);
assert.equal(await client.type("io:tags"), "set");

// Conditions and expiry.
assert.equal(await client.set("io:a", "3", "NX"), null);
assert.equal(await client.expire("io:a", 3600), 1);
assert.equal(await second.persist("io:a"), 1);

// A pipeline.
const pipeline = client.pipeline();
for (let n = 0; n < 100; n += 1) pipeline.set(`io:row${n}`, n).get(`io:row${n}`);
const answers = await pipeline.exec();
answers.forEach(([error, answer], n) => {
  assert.equal(error, null);
  assert.equal(answer, n % 2 === 0 ? "OK" : String((n - 1) / 2));
});
const rows = new Set();
for await (const keys of client.scanStream({ match: "io:row*", count: 7 })) {
  keys.forEach((key) => rows.add(key));
}
assert.equal(rows.size, 100);

// What is refused says why.
await assert.rejects(client.rename("io:a", "io:c"), /RENAME is not supported/);
await assert.rejects(client.append("io:a", "3"), /APPEND is not supported/);
await assert.rejects(client.lpush("io:list", "1"), /LPUSH is not supported/);

// Levels and sessions.
const writer = await connectWith(2, [["R.LEVEL", "ONE"], ["R.SESSION", "ON"]]);
assert.equal(await writer.call("R.PUT", "io:mine", "v1"), 1);
const token = await writer.call("R.SESSION", "TOKEN");
const third = await connectWith(3, [["R.LEVEL", "ONE"], ["R.SESSION", "TOKEN", token]]);
await third.ping();
third.disconnect(true);
await once(third, "ready");
assert.equal(await third.call("R.LEVEL"), "ONE", "the level survives a reconnect");
assert.equal(await third.call("R.SESSION"), "ON");
assert.equal(await third.get("io:mine"), "v1");
const [, values, , , , context] = await third.call("R.GET", "io:mine");
assert.deepEqual(values, ["v1"]);
// A client outside the session can miss a write at ONE.
await third.call("R.LEVEL", "QUORUM");
assert.equal(await third.call("R.SET", "io:mine", "v2", "CONTEXT", context), 1);
assert.equal(await client.get("io:mine"), "v2");

await Promise.all([client, second, writer, third].map((connection) => connection.quit()));
const { version } = createRequire(import.meta.url)("ioredis/package.json");
console.log(`ioredis ${version}: all answers are right`);
